//go:build long

package scenarios

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/loadgen"
)

// awaitSnapshots waits until a node has taken the given number of further snapshots.
func awaitSnapshots(ctx context.Context, t *testing.T, c *cluster.Cluster, n *cluster.Node, more int) {
	t.Helper()
	want := rig.Logged(t, n, rig.SnapshotTaken) + more
	require.NoError(t, c.Await(ctx, fmt.Sprintf("%s to take %d snapshots", n, want), func(context.Context) error {
		if got := rig.Logged(t, n, rig.SnapshotTaken); got < want {
			return fmt.Errorf("it has taken %d", got)
		}
		return nil
	}))
}

// awaitNeedOfCopy waits until the running nodes no longer have the entries for an absent one.
func awaitNeedOfCopy(ctx context.Context, t *testing.T, c *cluster.Cluster) {
	t.Helper()
	needsCopy := func(m oncelog.Member) bool { return m.CatchUp == oncelog.FromCopy }
	for _, n := range c.Alive() {
		require.NoError(t, c.Await(ctx, n.Name()+" to drop an absent node's entries", func(ctx context.Context) error {
			view, err := n.Client().Cluster(ctx)
			if err != nil || slices.ContainsFunc(view.Nodes, needsCopy) {
				return err
			}
			return fmt.Errorf("the advice is %q", view.Health.Advice)
		}))
		awaitSnapshots(ctx, t, c, n, 2)
	}
}

// Kills nodes right after a snapshot, when their Raft logs are almost empty. Some nodes restart
// only when they are so far behind that they need another node's snapshot. Then the test publishes
// all events again.
func TestKilledRightAfterSnapshots(t *testing.T) {
	t.Parallel()
	c := rig.Start(t, rig.OwnProgram(t), cluster.Options{})
	const kills, mostKills = 4, 16
	var rounds []*trial
	var sent, resent uint64
	installed := 0
	// A member's known progress is up to a second old, so the log may still suffice for it after all.
	for i := 0; i < kills || installed == 0 && i < mostKills; i++ {
		tr, report := killAfterSnapshot(t, c, c.Nodes()[i%3], i%2 == 1)
		rounds = append(rounds, tr)
		sent += uint64(report.Sent)
		resent += uint64(report.ResentEvents)
		installed = 0
		for _, n := range c.Nodes() {
			installed += rig.Logged(t, n, rig.SnapshotInstalled)
		}
	}
	require.Positive(t, installed, "a node was so far behind that it needed a snapshot")
	before, err := c.Contents(t.Context())
	require.NoError(t, err)
	require.GreaterOrEqual(t, before[0].Stats.Received, sent)
	require.LessOrEqual(t, before[0].Stats.Received, sent+resent)
	requireKnown(t, c)
	after, err := c.Contents(t.Context())
	require.NoError(t, err)
	require.NoError(t, c.Check(t.Context()))
	for _, tr := range rounds {
		tr.ledger.requireHeld(t, after)
	}
	require.Equal(t, before[0].Stats.Unique, after[0].Stats.Unique)
	t.Logf("%d kills, %d snapshots installed; %d ids, received %d, then %d", len(rounds), installed,
		after[0].Stats.Unique, before[0].Stats.Received, after[0].Stats.Received)
}

// killAfterSnapshot publishes to all nodes and kills one of them right after a snapshot. The node
// restarts immediately, or once the others have dropped the entries that it needs.
func killAfterSnapshot(t *testing.T, c *cluster.Cluster, n *cluster.Node, behind bool) (*trial, loadgen.Report) {
	t.Helper()
	tr := newTrial(t, c, func(cfg *loadgen.Config) {
		steady(cfg)
		cfg.Batch, cfg.Rate = 20, 2000
	})
	report := tr.run(t, func(ctx context.Context) {
		awaitSnapshots(ctx, t, c, n, 1)
		require.NoError(t, n.Kill())
		if behind {
			awaitNeedOfCopy(ctx, t, c)
		}
		require.NoError(t, n.Start())
	})
	require.NoError(t, c.WaitReady(t.Context()))
	return tr, report
}

// requireKnown publishes all events of the log again. All of them must be duplicates with their
// first ids.
func requireKnown(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	all, err := c.Client()
	require.NoError(t, err)
	defer all.Close()
	var events []oncelog.Event
	var ids []uint64
	for r, err := range all.Events(t.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(t, err)
		events, ids = append(events, r.Event), append(ids, r.ID)
	}
	for batch := range slices.Chunk(events, 1000) {
		receipts, err := all.PublishBatch(t.Context(), batch)
		require.NoError(t, err)
		for i, r := range receipts {
			require.Equal(t, oncelog.Receipt{Key: batch[i].Key(), Status: oncelog.Duplicate, ID: ids[i]}, r)
		}
		ids = ids[len(batch):]
	}
}
