//go:build long

package scenarios

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Two nodes join a cluster of three under load, and leave it again, one of them as leader. Clients
// of the original three nodes, which never retry, must not see an error, and every event must be
// counted exactly once.
func TestThreeNodesBecomeFiveAndThreeAgain(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := rig.Start(t, nodetest.Program(t), cluster.Options{Joiners: 2})
	stay, come := c.Nodes()[:3], c.Nodes()[3:]
	load := startFlow(t, stay)
	for i, n := range come {
		load.goesOn(t, c)
		require.NoError(t, n.Start())
		requireVoters(t, c, stay, 4+i)
	}
	rig.HandOver(t, c, stay[0], come[0])
	require.NoError(t, c.WaitReady(ctx))
	for i, n := range come {
		load.goesOn(t, c)
		departed, err := stay[i].Client().Leave(ctx, n.Name(), false)
		require.NoError(t, err)
		require.Equal(t, n.Name(), departed.Name)
		require.Equal(t, 4-i, departed.Voters)
		requireLeft(t, c, n)
		requireVoters(t, c, stay, 4-i)
	}
	load.goesOn(t, c)
	load.end(t)

	contents, err := c.Contents(ctx)
	require.NoError(t, err)
	require.Len(t, contents, len(stay))
	require.NoError(t, c.Check(ctx))
	load.ledger.requireHeld(t, contents)
	for _, held := range contents {
		require.Equal(t, load.sent.Load(), held.Stats.Received, "received by %s", held.Node)
		require.Equal(t, load.stored.Load(), held.Stats.Unique, "unique on %s", held.Node)
	}

	// A node that has left must refuse to start again, and the cluster must not change.
	require.NoError(t, come[0].Start())
	require.NoError(t, c.Await(ctx, "the node to refuse to start", func(context.Context) error {
		if rig.Running(come[0]) {
			return errors.New("it runs")
		}
		return nil
	}))
	require.Error(t, come[0].Err())
	require.Positive(t, rig.Logged(t, come[0], "start with an empty data directory"))
	requireVoters(t, c, stay, 3)
}

// requireVoters waits until each of the given nodes reports the given number of voters, all of them
// up to date.
func requireVoters(t *testing.T, c *cluster.Cluster, by []*cluster.Node, want int) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), fmt.Sprintf("%d voters", want), func(ctx context.Context) error {
		return poll.Each(by, func(n *cluster.Node) error {
			ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
			defer cancel()
			view, err := n.Client().Cluster(ctx)
			if err == nil && (view.Voters != want || view.FailureTolerance != (want-1)/2) {
				err = fmt.Errorf("it sees %d voters, and a tolerance of %d", view.Voters, view.FailureTolerance)
			}
			return err
		})
	}))
}

// requireLeft waits until a node has stopped without an error because it left the cluster.
func requireLeft(t *testing.T, c *cluster.Cluster, n *cluster.Node) {
	t.Helper()
	awaitStopped(t, c, n)
	require.NoError(t, rig.Hooks.LastRun(n).Err, "exit status 0")
	require.Positive(t, rig.Logged(t, n, "this node has left the cluster, and stops"))
}

// flow is a set of clients that publish each event once or twice until end is called. They never
// retry.
type flow struct {
	ledger       ledger
	sent, stored atomic.Uint64
	clients      sync.WaitGroup
	stop         context.CancelFunc

	// mu guards errs, which has the clients' errors.
	mu   sync.Mutex
	errs []error
}

// startFlow publishes to the given nodes until end is called.
func startFlow(t *testing.T, to []*cluster.Node) *flow {
	t.Helper()
	var targets []string
	for _, n := range to {
		targets = append(targets, n.URL())
	}
	once, err := client.New(targets, client.WithoutRetries(), client.WithoutPreferringLeader())
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	f := &flow{ledger: newLedger(), stop: stop}
	const clients = 8
	for i := range clients {
		f.clients.Go(func() {
			for turn := 0; ctx.Err() == nil; turn++ {
				f.publish(t.Context(), once, fmt.Sprintf("%d-%d", i, turn))
			}
		})
	}
	t.Cleanup(func() {
		stop()
		f.clients.Wait()
		once.Close()
	})
	return f
}

// publish sends one event twice and another event once.
func (f *flow) publish(ctx context.Context, to *client.Client, id string) {
	events := []oncelog.Event{rig.Event("flow", id), rig.Event("flow", id), rig.Event("flow", id+"-other")}
	f.sent.Add(uint64(len(events)))
	receipts, err := to.PublishBatch(ctx, events)
	if err != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.errs = append(f.errs, err)
		return
	}
	for _, r := range receipts {
		if r.Status == oncelog.Stored {
			f.stored.Add(1)
		}
		f.ledger.add(r)
	}
}

// goesOn waits until 100 more events are stored.
func (f *flow) goesOn(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	from := f.stored.Load()
	require.NoError(t, c.Await(t.Context(), "writes to go on", func(context.Context) error {
		if f.stored.Load() < from+100 {
			return errors.New("hardly any were acknowledged")
		}
		return nil
	}))
}

// end stops the clients, waits for the last responses, and requires that no client saw an error.
func (f *flow) end(t *testing.T) {
	t.Helper()
	f.stop()
	f.clients.Wait()
	require.NoError(t, errors.Join(f.errs...), "clients of the nodes that stay see no error")
}

// The leader waits for the hanging node's status, while it commits further entries. That must not make
// the healthy follower seem behind.
func TestAHangingNodeCanBeRemovedUnderLoad(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := rig.Processes(t)
	stay, hanging := c.Nodes()[:2], c.Nodes()[2]
	rig.HandOver(t, c, stay[0], stay[0])
	require.NoError(t, hanging.Pause())
	load := startFlow(t, stay)
	load.goesOn(t, c)

	// On a busy machine, the follower may really be behind for a moment.
	require.NoError(t, c.Await(ctx, "the hanging node to be removed", func(ctx context.Context) error {
		_, err := stay[0].Client().Leave(ctx, hanging.Name(), true)
		return err
	}))
	load.end(t)
	require.NoError(t, hanging.Kill())
}
