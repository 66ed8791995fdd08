package cluster

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
)

// inside starts a cluster in this process and closes it at the end of the test.
func inside(t *testing.T, nodes int) *Cluster {
	t.Helper()
	nodetest.SkipShort(t)
	c, err := StartInProcess(t.Context(), Options{Timeout: patience, Nodes: nodes, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	return c
}

// anEvent returns an event with an empty object as its payload.
func anEvent(topic, id string) oncelog.Event {
	return oncelog.Event{Topic: topic, EventID: id, Source: "test", Timestamp: time.Unix(0, 0), Payload: []byte(`{}`)}
}

func TestAnyStartOrderFoundsOneCluster(t *testing.T) {
	t.Parallel()
	nodetest.SkipShort(t)
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 2, 0}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			c, err := NewInProcess(Options{Timeout: patience, Dir: t.TempDir()})
			require.NoError(t, err)
			nodetest.CloseLater(t, c)
			for i, which := range order {
				n := c.Nodes()[which]
				require.NoError(t, n.Start())
				if i < len(order)-1 {
					require.Error(t, n.Client().Ready(t.Context()), "a minority founds nothing")
				}
			}
			require.NoError(t, c.WaitReady(t.Context()))
			views := make(map[string]bool)
			for _, n := range c.Nodes() {
				view, err := n.Client().Cluster(t.Context())
				require.NoError(t, err)
				require.Len(t, view.Nodes, 3)
				for _, m := range view.Nodes {
					require.NotEqual(t, oncelog.Nonvoter, m.Role)
				}
				views[view.ID] = true
			}
			require.Len(t, views, 1, "one cluster id")
		})
	}
}

func TestLeaderStops(t *testing.T) {
	t.Parallel()
	c := inside(t, 3)
	old, err := c.Leader(t.Context())
	require.NoError(t, err)
	require.NoError(t, old.Stop(t.Context()))
	require.False(t, old.Alive())
	require.NoError(t, old.Err(), "it was told to")
	next, err := c.Leader(t.Context())
	require.NoError(t, err)
	require.NotEqual(t, old.Name(), next.Name())
	for _, n := range c.Alive() {
		r, err := n.Client().Publish(t.Context(), anEvent("without a leader", n.Name()))
		require.NoError(t, err, "%s takes events", n)
		require.Equal(t, oncelog.Stored, r.Status)
	}
	require.NoError(t, old.Start())
	require.NoError(t, c.WaitReady(t.Context()))
	for _, n := range c.Nodes() {
		r, err := n.Client().Publish(t.Context(), anEvent("whole again", "one"))
		require.NoError(t, err)
		require.Equal(t, uint64(3), r.ID, "%s tells the one id", n)
	}
	require.NoError(t, c.Check(t.Context()))
}

func TestFollowerReadsWhatWasJustWritten(t *testing.T) {
	t.Parallel()
	c := inside(t, 3)
	for i := range 100 {
		writer, reader := c.Nodes()[i%3], c.Nodes()[(i+1+i/3%2)%3]
		e := anEvent("fresh", fmt.Sprint(i))
		r, err := writer.Client().Publish(t.Context(), e)
		require.NoError(t, err)
		var found []oncelog.Record
		for record, err := range reader.Client().Events(t.Context(), oncelog.Query{After: r.ID - 1}, oncelog.Linearizable) {
			require.NoError(t, err)
			found = append(found, record)
		}
		require.Len(t, found, 1, "%s has what %s has acknowledged", reader, writer)
		require.Equal(t, e.Key(), found[0].Key())
	}
}

func TestLeadershipTransfer(t *testing.T) {
	t.Parallel()
	c := inside(t, 3)
	old, err := c.Leader(t.Context())
	require.NoError(t, err)
	for _, to := range c.Nodes() {
		if to == old {
			continue
		}
		// Any node accepts the request, including the node that will lead.
		c.handOver(t, to, to)
	}
	_, err = old.Client().TransferLeadership(t.Context(), "n9")
	require.ErrorIs(t, err, oncelog.ErrNotFound)
}

// handOver asks node by to transfer the leadership to node to, until that succeeds. Raft aborts a
// transfer after one election timeout, and on a busy machine there may be another election.
func (c *Cluster) handOver(t *testing.T, by, to *Node) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), to.Name()+" to lead", func(ctx context.Context) error {
		name, err := by.Client().TransferLeadership(ctx, to.Name())
		if err != nil {
			return err
		}
		leader, err := c.Leader(ctx)
		if err == nil && (leader != to || name != to.Name()) {
			err = fmt.Errorf("%s leads, and %s was answered", leader, name)
		}
		return err
	}))
}

// leadElsewhere makes a node transfer its leadership, if it leads, and returns the leader.
func (c *Cluster) leadElsewhere(t *testing.T, n *Node) (leader *Node) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), n.Name()+" to follow", func(ctx context.Context) (err error) {
		if leader, err = c.Leader(ctx); err != nil || leader != n {
			return err
		}
		if _, err = n.Client().TransferLeadership(ctx, ""); err == nil {
			err = errors.New("it leads")
		}
		return err
	}))
	return leader
}

func TestNodesInThisProcessCannotBeKilled(t *testing.T) {
	t.Parallel()
	c := inside(t, 1)
	n := c.Nodes()[0]
	for _, err := range []error{n.Kill(), n.Pause(), n.Continue(), c.Kill()} {
		require.ErrorIs(t, err, errors.ErrUnsupported)
	}
	require.True(t, n.Alive())
	require.ErrorIs(t, n.Start(), ErrRunning)
	require.Zero(t, n.PID())
	require.Empty(t, n.CommandLine())
}
