// Package hooks lets oncelog's own tests do things to a cluster that package cluster doesn't promise to
// its users, such as replacing a node's program. Package cluster registers the hooks, and package rig
// uses them.
package hooks

import (
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/launch"
)

// Hooks reaches into the types of package cluster. They are type parameters because that package imports
// this one.
type Hooks[Cluster, Node, Links, Options any] interface {
	// Spec returns the settings for a node's next start. Nothing guards them.
	Spec(n *Node) *launch.Spec
	// Reconnect gives a node a new client, which uses the current secret.
	Reconnect(n *Node) error
	// Twin returns a node like n, with another directory and other ports. It has no client, and the
	// caller must end it.
	Twin(n *Node) (*Node, error)
	// LastRun describes a node's current or last run.
	LastRun(n *Node) Run
	// ForgetRun makes a node that has ended count as never started, and returns its last run.
	ForgetRun(n *Node) Run

	// NewOn is like cluster.NewInProcess, on a simulated network.
	NewOn(hosts launch.Hosts, o Options) (*Cluster, error)
	// SetTimeout changes the limit of a cluster's waits.
	SetTimeout(c *Cluster, d time.Duration)
	// Proxies returns the proxy in front of each node.
	Proxies(c *Cluster) []*faultnet.Proxy
	// Links returns a cluster's links without asking the nodes for their ids, which ids has by name.
	Links(c *Cluster, ids map[string]uuid.UUID) *Links
	// LinkedNodes returns the nodes that the links connect.
	LinkedNodes(l *Links) []*Node
}

// Run describes a run of a node. It's zero if the node was never started.
type Run struct {
	Started bool
	// Running is set even while the node is paused.
	Running bool
	// Stopped is set if package cluster has ended the node.
	Stopped bool
	// Err is why the run has ended, or nil after a clean stop.
	Err error
	// Reported is closed after the run has ended and Options.OnFailure has returned.
	Reported <-chan struct{}
}

// registered is set once, while package cluster is initialized.
var registered any

// Register sets what [Get] returns.
func Register[Cluster, Node, Links, Options any](h Hooks[Cluster, Node, Links, Options]) {
	registered = h
}

// Get returns the hooks. Its type arguments must be the types of package cluster.
func Get[Cluster, Node, Links, Options any]() Hooks[Cluster, Node, Links, Options] {
	return registered.(Hooks[Cluster, Node, Links, Options])
}
