package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/poll"
)

// ErrGaveUp means that a wait's condition wasn't met in time.
var ErrGaveUp = errors.New("gave up waiting")

// Await polls condition until it returns nil. If ctx or Options.Timeout ends first, Await returns
// an [ErrGaveUp] with what it waited for, condition's last error, and the state of each node.
func (c *Cluster) Await(ctx context.Context, what string, condition func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	ticker := time.NewTicker(poll.Interval)
	defer ticker.Stop()
	var last error
	for {
		err := condition(ctx)
		if err == nil {
			return nil
		}
		// When the wait ends, it interrupts the last call of condition, whose error then means
		// nothing.
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if poll.IsPermanent(err) {
			return c.gaveUp(ctx, what, err)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return c.gaveUp(ctx, what, last)
		}
	}
}

func (c *Cluster) gaveUp(ctx context.Context, what string, last error) error {
	return fmt.Errorf("%w for %s: %w\n%s", ErrGaveUp, what, last, c.Diagnose(context.WithoutCancel(ctx)))
}

// WaitReady waits until every running node is ready. It fails immediately if a node ended
// unexpectedly.
func (c *Cluster) WaitReady(ctx context.Context) error {
	return c.Await(ctx, "all nodes to be ready", func(ctx context.Context) error {
		for _, n := range c.Nodes() {
			if err := n.Err(); err != nil {
				return poll.Permanent(fmt.Errorf("%s has ended: %w", n, err))
			}
		}
		return c.eachAlive(func(n *Node) error { return n.ready(ctx) })
	})
}

func (n *Node) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	return n.client.Ready(ctx)
}

// eachAlive calls ask for each live node until the first error. It fails if no node is alive.
func (c *Cluster) eachAlive(ask func(*Node) error) error { return poll.Each(c.Alive(), ask) }

// Leader waits until all live nodes follow the same live leader, and returns it.
func (c *Cluster) Leader(ctx context.Context) (*Node, error) {
	return c.leader(ctx, "one leader", c.Alive)
}

// LeaderAmong is like Leader for some of the nodes, such as one side of a partition.
func (c *Cluster) LeaderAmong(ctx context.Context, nodes ...*Node) (*Node, error) {
	return c.leader(ctx, "one leader on one side", func() []*Node { return nodes })
}

func (c *Cluster) leader(ctx context.Context, what string, among func() []*Node) (*Node, error) {
	var leader *Node
	err := c.Await(ctx, what, func(ctx context.Context) error {
		leader = nil
		side := among()
		return poll.Each(side, func(n *Node) error {
			named, err := c.leaderBy(ctx, n)
			switch {
			case err != nil:
				return err
			case !slices.Contains(side, named):
				return fmt.Errorf("it follows %s, which is not among them", named.Name())
			case leader != nil && named != leader:
				return fmt.Errorf("it follows %s, and another follows %s", named.Name(), leader.Name())
			}
			leader = named
			return nil
		})
	})
	return leader, err
}

// leaderBy returns the leader that a node follows.
func (c *Cluster) leaderBy(ctx context.Context, n *Node) (*Node, error) {
	view, err := n.cluster(ctx)
	if err != nil {
		return nil, err
	}
	leader := c.Node(view.Leader)
	if leader == nil || !leader.Alive() {
		return nil, fmt.Errorf("it follows %q, which is not alive", view.Leader)
	}
	return leader, nil
}

// WaitCaughtUp waits until all live nodes have the same applied index, which includes everything
// acknowledged before the call. It returns their counters in the order of [Cluster.Alive]. While
// events are published, it may never succeed.
func (c *Cluster) WaitCaughtUp(ctx context.Context) (stats []oncelog.Stats, err error) {
	var least uint64
	err = c.Await(ctx, "all nodes to be at one applied index", func(ctx context.Context) error {
		stats = stats[:0]
		return c.eachAlive(func(n *Node) error {
			consistency := oncelog.Stale
			if least == 0 {
				consistency = oncelog.Linearizable
			}
			s, err := n.stats(ctx, consistency)
			if err != nil {
				return err
			}
			least = max(least, s.AppliedIndex)
			stats = append(stats, s)
			if s.AppliedIndex != least {
				return fmt.Errorf("it is at index %d and not at %d", s.AppliedIndex, least)
			}
			// The nodes add entries of their own, for example when a meter becomes ready.
			if first := stats[0]; first.AppliedIndex != least {
				return fmt.Errorf("it is at index %d, but %s was still at %d", least, first.Node, first.AppliedIndex)
			}
			return nil
		})
	})
	return stats, err
}

func (n *Node) stats(ctx context.Context, consistency oncelog.Consistency) (oncelog.Stats, error) {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	return n.client.Stats(ctx, consistency)
}

func (n *Node) cluster(ctx context.Context) (oncelog.Cluster, error) {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	return n.client.Cluster(ctx)
}
