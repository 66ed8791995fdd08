package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/oncelog/oncelog"
)

// rosterFile lists the nodes of a directory in which a cluster has added or retired some. Without it, the next cluster
// would start the founders, which may have no votes by then.
const rosterFile = "nodes.txt"

// Add prepares a node with the next name and an empty directory. It joins the cluster when [Node.Start] starts it.
func (c *Cluster) Add() (*Node, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := c.nextSeat()
	addrs, err := c.options.addresses([]seat{next})
	if err != nil {
		return nil, err
	}
	s, err := c.options.spec(c.binary, next.index, addrs[0])
	if err != nil {
		return nil, err
	}
	n, err := c.prepare(s)
	if err != nil {
		return nil, err
	}
	return n, c.setNodes(append(slices.Clone(c.nodes), n))
}

// nextSeat returns a name that no node has had, and the first HTTP port that no current node has. The caller must hold mu.
func (c *Cluster) nextSeat() (next seat) {
	for _, n := range slices.Concat(c.nodes, c.retired) {
		index, _ := indexOf(n.Name())
		next.index = max(next.index, index+1)
	}
	// An earlier cluster may have retired further nodes.
	for exists(filepath.Join(c.options.Dir, nodeName(next.index))) {
		next.index++
	}
	for slices.ContainsFunc(c.nodes, func(n *Node) bool { return n.spec.HTTPAddr == local(c.options.HTTPPort+next.api) }) {
		next.api++
	}
	return next
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Retire stops nodes at the same time, as an autoscaler does, and takes them out of [Cluster.Nodes]. It's an ordinary
// stop: the other nodes aren't told that it's permanent. So without [Options.MaxVoters], the retired nodes keep their
// votes. Their directories stay.
func (c *Cluster) Retire(ctx context.Context, nodes ...*Node) error {
	if err := c.takeOut(nodes); err != nil {
		return err
	}
	return stopTogether(ctx, nodes)
}

func stopTogether(ctx context.Context, nodes []*Node) error {
	errs := make([]error, len(nodes))
	var stopping sync.WaitGroup
	for i, n := range nodes {
		stopping.Go(func() { errs[i] = n.Stop(ctx) })
	}
	stopping.Wait()
	return errors.Join(errs...)
}

func (c *Cluster) takeOut(nodes []*Node) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range nodes {
		if !slices.Contains(c.nodes, n) {
			return fmt.Errorf("%s is already retired, or belongs to another cluster", n.Name())
		}
	}
	remaining := slices.DeleteFunc(slices.Clone(c.nodes), func(n *Node) bool { return slices.Contains(nodes, n) })
	if len(remaining) == 0 {
		return errors.New("no node would remain; add one first")
	}
	c.retired = slices.Concat(c.retired, nodes)
	return c.setNodes(remaining)
}

// Retired returns the nodes that [Cluster.Retire] has taken out.
func (c *Cluster) Retired() []*Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.retired
}

// setNodes changes the list of nodes. Like a service's name in DNS, each node's join then leads to the current ones.
// The caller must hold mu.
func (c *Cluster) setNodes(nodes []*Node) error {
	c.nodes = nodes
	var roster strings.Builder
	for _, n := range nodes {
		roster.WriteString(n.Name() + "\n")
		var join []string
		for _, other := range nodes {
			if other != n {
				join = append(join, other.spec.GossipAddr)
			}
		}
		n.mu.Lock()
		n.join = join
		n.mu.Unlock()
	}
	return os.WriteFile(filepath.Join(c.options.Dir, rosterFile), []byte(roster.String()), 0o600)
}

// readRoster returns the seats of the nodes in a directory's rosterFile, or none without that file.
func readRoster(dir string) (seats []seat, _ error) {
	path := filepath.Join(dir, rosterFile)
	if !exists(path) {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	for i, name := range strings.Fields(string(text)) {
		index, ok := indexOf(name)
		if !ok {
			return nil, fmt.Errorf("%s: %q isn't a node's name, such as n1", path, name)
		}
		seats = append(seats, seat{index: index, api: i})
	}
	return seats, nil
}

// indexOf is the inverse of nodeName.
func indexOf(name string) (index int, ok bool) {
	number, err := strconv.Atoi(strings.TrimPrefix(name, "n"))
	return number - 1, err == nil && number > 0 && name == nodeName(number-1)
}

// Voters returns the names of the members that vote, which can include retired ones. It asks the given nodes, and
// believes the leader among them, or else the node in the latest term. It returns nothing if none responds.
func (c *Cluster) Voters(ctx context.Context, among ...*Node) (names []string) {
	var best oncelog.Cluster
	for _, n := range among {
		view, err := n.cluster(ctx)
		if err == nil && (view.Term > best.Term || view.Term == best.Term && view.Leader == n.Name()) {
			best = view
		}
	}
	for _, m := range best.Nodes {
		if m.Role == oncelog.Leader || m.Role == oncelog.Follower {
			names = append(names, m.Name)
		}
	}
	return names
}

// HasMajority reports whether the given nodes, which must be running, include a majority of the voters.
func (c *Cluster) HasMajority(ctx context.Context, nodes ...*Node) bool {
	voters := c.Voters(ctx, nodes...)
	if len(voters) == 0 { // the nodes are still starting
		return len(nodes) > len(c.Nodes())/2
	}
	present := slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return !slices.Contains(voters, n.Name()) })
	return len(present) > len(voters)/2
}
