package node

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/node/internal/membership"
)

// backUp returns a backup of a node's log.
func backUp(t *testing.T, n *Node) *backup.File {
	t.Helper()
	content, _, err := n.service().Backup(t.Context(), oncelog.Linearizable, time.Minute)
	require.NoError(t, err)
	path := filepath.Join(t.TempDir(), "backup")
	_, _, err = backup.Save(t.Context(), path, content)
	require.NoError(t, err)
	require.NoError(t, content.Close())
	f, err := backup.Open(t.Context(), path)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, f.Close()) })
	return f
}

// awaitRefused publishes an event until the node reports that another log continues. The node must
// not store the event.
func awaitRefused(t *testing.T, n *Node) (reason string) {
	t.Helper()
	e := someEvent("in the wrong log")
	testenv.Eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // the first attempt may begin before the node knows
		defer cancel()
		_, err := n.Publish(ctx, e)
		require.Error(t, err, "the event is stored in the wrong log")
		reason = err.Error()
		return strings.Contains(reason, "continues instead of this one")
	}, time.Minute, time.Millisecond)
	return reason
}

func requireStored(t *testing.T, n *Node, id string) {
	t.Helper()
	require.Eventually(t, func() bool {
		r, err := n.Publish(t.Context(), someEvent(id))
		return err == nil && (r.Status == oncelog.Stored || r.Status == oncelog.Duplicate)
	}, time.Minute, 10*time.Millisecond)
}

// All machines die, and someone restores a backup on another machine. Later, the old machines come
// back. The restored log continues and the old one accepts nothing, whether or not the restored log
// uses an old member's address.
func TestOldMachinesReturnBesideARestoredLog(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, atHome := range map[string]bool{"at an old address": true, "at a new address": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				nodes := startCluster(t)
				requireStored(t, nodes[0].Node, "before the backup")
				copied := backUp(t, nodes[0].Node)
				requireStored(t, nodes[0].Node, "after the backup")
				require.NoError(t, nodes[0].service().SetRetention(t.Context(), oncelog.RetentionRule{MaxEvents: 1000}))
				for _, n := range nodes {
					require.NoError(t, n.Close())
				}

				c := testNode(t, "n1")
				if atHome {
					c.HTTPAddr, c.RaftAddr, c.GossipAddr = nodes[0].c.HTTPAddr, nodes[0].c.RaftAddr, nodes[0].c.GossipAddr
				}
				_, err := copied.Restore(c.DataDir, c.Name)
				require.NoError(t, err)
				restored, err := newAgain(t, c)
				require.NoError(t, err)
				run(t, restored)
				requireStored(t, restored, "after the restore")

				for _, old := range nodes[1:] {
					old.c.Join = nil
					old.restart()
				}
				reason := awaitRefused(t, nodes[1].Node)
				awaitRefused(t, nodes[2].Node)
				require.Contains(t, reason, "--after 1 --output json", "it says how to keep what only the old log has")
				requireStored(t, restored, "later")
				awaitLostChanges(t, restored, "set the default retention rule to 1000 events")
				require.Eventually(t, func() bool { return nodes[1].group.Store.Progress().Unique == 2 }, time.Minute, 10*time.Millisecond)
				for r, err := range nodes[1].service().Events(t.Context(), oncelog.Query{After: 1}, oncelog.Stale) {
					require.NoError(t, err)
					requireStored(t, restored, r.EventID)
				}
				stats, err := restored.service().Stats(t.Context(), oncelog.Linearizable)
				require.NoError(t, err)
				require.EqualValues(t, 4, stats.Unique)
			})
		})
	}
}

// awaitLostChanges waits until a node reports exactly these changes.
func awaitLostChanges(t *testing.T, n *Node, texts ...string) (view oncelog.Cluster) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		var err error
		view, err = n.service().Cluster(t.Context())
		require.NoError(c, err)
		var got []string
		for _, change := range view.LostChanges {
			got = append(got, change.Text)
		}
		require.Equal(c, texts, got)
	}, time.Minute, 10*time.Millisecond)
	require.InDelta(t, len(texts), metric(t, n, "oncelog_cluster_lost_changes", ""), 0)
	return view
}

// Someone restores a backup and erases an event there. Then the old machine returns with later events,
// and the restored log yields. The erased event is back, which nobody may overlook.
func TestAnErasureInALogThatYieldsIsNotLostInSilence(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		old := &restartable{t: t, c: testNode(t, "n1")}
		old.restart()
		t.Cleanup(func() { require.NoError(t, old.Close()) })
		old.c.HTTPAddr, old.c.RaftAddr, old.c.GossipAddr = old.Addr(), old.raftAddr(), old.GossipAddr()
		requireStored(t, old.Node, "a secret")
		require.NoError(t, old.service().SetRetention(t.Context(), oncelog.RetentionRule{MaxEvents: 1000})) // both logs have this
		copied := backUp(t, old.Node)
		requireStored(t, old.Node, "after the backup")
		require.NoError(t, old.Close())

		c := testNode(t, "n1")
		_, err := copied.Restore(c.DataDir, c.Name)
		require.NoError(t, err)
		restored := start(t, c)
		awaitReady(t, restored)
		_, err = restored.service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{1}}, "ann")
		require.NoError(t, err)

		old.restart()
		const erasure = "erase the event at position 1"
		awaitLostChanges(t, restored, erasure)
		awaitRefused(t, restored)
		requireStored(t, old.Node, "later")
		require.NoError(t, restored.Close())
		require.NoError(t, old.Close())
		old.restart()
		view := awaitLostChanges(t, old.Node, erasure)
		require.Contains(t, view.Health.Text, "1 change must be repeated")

		log, err := client.New([]string{old.url()}, client.WithDialer(dialerOf(old.Node)))
		require.NoError(t, err)
		defer log.Close()
		view, err = log.Cluster(t.Context())
		require.NoError(t, err)
		left, err := log.Dismiss(t.Context(), []string{view.LostChanges[0].ID})
		require.NoError(t, err)
		require.Empty(t, left)
		require.Empty(t, old.dir.Identity().Lineage.Lost)
		awaitLostChanges(t, old.Node)
	})
}

// Someone restores a backup while its cluster is running. The copy accepts events only if it has
// its own cluster name.
func TestABackupRestoredBesideItsClusterNeedsAName(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		requireStored(t, nodes[0].Node, "a")
		copied := backUp(t, nodes[0].Node)
		for _, name := range []string{"", "staging"} {
			c := testNode(t, "copy"+name)
			c.ClusterName = name
			_, err := copied.Restore(c.DataDir, c.Name)
			require.NoError(t, err)
			n := start(t, c)
			if name == "" {
				_, err := n.service().Stats(t.Context(), oncelog.Linearizable)
				require.ErrorIs(t, err, oncelog.ErrUnavailable, "a client may know a later event")
				awaitRefused(t, n)
			} else {
				requireStored(t, n, "b")
			}
		}
		requireStored(t, nodes[0].Node, "c")
	})
}

// A cluster has grown from one node, which has no Join address. After a power loss, that node comes
// back first, with an empty disk. It founds another log and accepts events. When the other nodes
// are back, their log continues.
func TestTheFirstNodeReturnsEarlyWithAnEmptyDisk(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		first := &restartable{t: t, c: testNode(t, "n1")}
		first.restart()
		t.Cleanup(func() { require.NoError(t, first.Close()) })
		first.c.HTTPAddr, first.c.RaftAddr, first.c.GossipAddr = first.Addr(), first.raftAddr(), first.GossipAddr()
		awaitReady(t, first.Node)
		var others []*restartable
		for _, name := range []string{"n2", "n3"} {
			r := &restartable{t: t, c: testNode(t, name, first.GossipAddr())}
			r.restart()
			t.Cleanup(func() { require.NoError(t, r.Close()) })
			r.c.HTTPAddr, r.c.RaftAddr, r.c.GossipAddr = r.Addr(), r.raftAddr(), r.GossipAddr()
			others = append(others, r)
		}
		awaitStatus(t, first.Node, hasVoters(3))
		requireStored(t, first.Node, "a")
		for _, n := range append(others, first) {
			require.NoError(t, n.Close())
		}

		first.c.DataDir = t.TempDir()
		first.restart()
		requireStored(t, first.Node, "only here")
		for _, r := range others {
			r.restart()
		}
		require.Eventually(t, func() bool { return first.guard.Err(oncelog.ErrNotApplied) != nil }, time.Minute, 10*time.Millisecond)
		require.Contains(t, awaitRefused(t, first.Node), "--after 0 --output json")
		requireStored(t, others[0].Node, "b")
		stats, err := others[1].service().Stats(t.Context(), oncelog.Linearizable)
		require.NoError(t, err)
		require.EqualValues(t, 2, stats.Unique)
	})
}

// A node with another log may be so busy that it doesn't respond. A log that starts then waits for
// it, but not forever.
func TestAStartingLogWaitsForBusyNodes(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		busy, err := testNode(t, "busy").Network.Listen(t.Context(), "tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer func() { require.NoError(t, busy.Close()) }()
		alone := &restartable{t: t, c: testNode(t, "n1")}
		alone.restart()
		awaitReady(t, alone.Node)
		require.NoError(t, alone.dir.Remember([]string{busy.Addr().String()}))
		require.NoError(t, alone.Close())
		begin := time.Now()
		alone.restart()
		defer func() { require.NoError(t, alone.Close()) }()
		requireStored(t, alone.Node, "a")
		var s membership.Status
		alone.guard.Tell(&s)
		require.Greater(t, time.Since(begin)-s.Open, 3*time.Second)
	})
}

// A test cluster has production's address in one node's --join, has a node with the same name, and
// is then switched off. This doesn't affect production, which is a single node.
func TestATestClusterStopsNoOtherLog(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		production := &restartable{t: t, c: testNode(t, "n1")}
		production.restart()
		t.Cleanup(func() { require.NoError(t, production.Close()) })
		production.c.HTTPAddr, production.c.RaftAddr, production.c.GossipAddr = production.Addr(), production.raftAddr(), production.GossipAddr()
		requireStored(t, production.Node, "a")
		others := startCluster(t)
		for _, n := range others {
			require.NoError(t, n.Close())
			n.c.Join = append(n.c.Join, production.c.GossipAddr)
			n.restart()
		}
		require.Eventually(t, func() bool { return len(production.gossip.Foreign()) > 0 }, time.Minute, 10*time.Millisecond)
		requireStored(t, others[0].Node, "b")
		require.NoError(t, production.Close())
		production.restart()
		for _, n := range others {
			require.NoError(t, n.Close())
		}
		requireStored(t, production.Node, "c")
		require.NoError(t, production.guard.Err(oncelog.ErrNotApplied))
	})
}

// Someone has restored two backups in separate networks, and both logs have accepted events. When
// the networks are connected, neither log stops, and both report the problem.
func TestTwoLogsThatHaveAcceptedEventsReportEachOther(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		old := start(t, testNode(t, "old"))
		requireStored(t, old, "a")
		copied := backUp(t, old)
		var logs []*Node
		for _, name := range []string{"n1", "n2"} {
			c := testNode(t, name)
			c.ClusterName = "apart from the old one"
			_, err := copied.Restore(c.DataDir, c.Name)
			require.NoError(t, err)
			n := start(t, c)
			requireStored(t, n, name)
			logs = append(logs, n)
		}
		logs[0].gossip.Introduce(logs[1].GossipAddr())
		for _, n := range logs {
			testenv.Eventually(t, func() bool {
				c, err := n.service().Cluster(t.Context())
				require.NoError(t, err)
				return strings.Contains(c.SecondLog, "--after 1 --output json") && c.Health.Tone == oncelog.Bad
			}, time.Minute, 100*time.Millisecond)
			requireStored(t, n, "later")
			require.InDelta(t, 1, metric(t, n, "oncelog_cluster_second_log", ""), 0)
		}

		c := testNode(t, "n3", logs[0].GossipAddr())
		c.ClusterName = "apart from the old one"
		awaitReady(t, start(t, c))
		require.NoError(t, logs[1].Close())
		testenv.Eventually(t, func() bool {
			c, err := logs[0].service().Cluster(t.Context())
			require.NoError(t, err)
			return c.SecondLog == ""
		}, time.Minute, 100*time.Millisecond, "two nodes don't remind each other of a log that is gone")
	})
}
