package node

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
)

// readyInterval is the time between two checks of WaitReady.
const readyInterval = 10 * time.Millisecond

// WaitReady waits until [Node.Ready] returns nil. A majority of the nodes must be running, or every
// node if the cluster is new. If ctx ends first, the error explains why the node isn't ready. WaitReady
// returns an [oncelog.ErrClosed] if the node is closed, and the node's error if it fails.
func (n *Node) WaitReady(ctx context.Context) error {
	for n.running.Err() == nil {
		reason := n.Ready(ctx)
		if reason == nil {
			return nil
		}
		if !sleep.For(ctx, readyInterval) {
			return fmt.Errorf("%w: node %s isn't ready: %w", ctx.Err(), n.config.Name, reason)
		}
	}
	return context.Cause(n.running)
}

// Client returns a client that calls this node within the process, so it needs no port, certificate or
// token. It has all rights, unless the cluster has a secret and you pass [client.WithToken]. It can't be
// combined with [client.WithHTTPClient].
//
// Once the node is closed, the client's calls and workers fail with an [oncelog.ErrClosed].
func (n *Node) Client(options ...client.Option) (*client.Client, error) {
	// The client never looks up this host. It's a name that the API accepts, and that may receive a token.
	targets := []string{"http://localhost"}
	defaults := []client.Option{client.WithDialer(n.api.DialLocal)}
	// A worker's panic would end one replica after another, until the majority is gone.
	if n.servicePhase.Load() != noService {
		defaults = append(defaults, client.WithRecovery())
	}
	return client.New(targets, append(defaults, options...)...)
}

// Handler returns the HTTP API and the web page, for your own server. To serve them under a path, use
// [http.StripPrefix].
//
// The handler checks requests as the node's own listener does. With a secret, they need a token, and
// HTTPS unless Security.PlainAPI is set. Without a secret, anyone who reaches your server has all
// rights, and its host name must be in [Config.APINames]. Limiting connections is up to your server.
//
// Once the node is closed, /livez responds with 503.
func (n *Node) Handler() http.Handler { return n.api.Handler() }

// Collector returns the node's metrics, for your own registry. It leaves out the metrics of Go and of
// the process, which that registry usually has. Once the node is closed, it collects nothing, so a new
// node can use the same registry.
func (n *Node) Collector() prometheus.Collector { return n.metrics.Collector() }
