package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/raftlog"
)

// copyOf returns the configuration of a node with other ports and a copy of a stopped node's
// directory.
func copyOf(t *testing.T, n *restartable) Config {
	t.Helper()
	c := testNode(t, n.c.Name)
	require.NoError(t, os.CopyFS(c.DataDir, os.DirFS(n.c.DataDir)))
	c.BootstrapExpect = 3
	return c
}

// A copy of a data directory is started with other ports and without any address of the cluster, as
// in a test environment. It finds the original by the address in Raft's configuration.
func TestACopyThatKnowsNobodyFindsTheOriginal(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		original := nodes[1]
		require.NoError(t, original.Close())
		elsewhere := copyOf(t, original)
		original.restart()
		awaitReady(t, original.Node)
		_, err := New(elsewhere)
		require.ErrorIs(t, err, ErrCloned)
		require.ErrorContains(t, err, original.raftAddr())
	})
}

// Someone has moved a node by copying it, and forgotten the old directory. The old node starts
// first, and the cluster accepts it. It yields to the node that has all events.
func TestTheOlderOfTwoCopiesYields(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		moved := nodes[2]
		require.NoError(t, moved.Close())
		forgotten := copyOf(t, moved)
		moved.restart()
		awaitReady(t, moved.Node)
		_, err := moved.publish(t.Context(), bulky(0, 30))
		require.NoError(t, err)
		awaitSameState(t, nodes)
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}

		old, err := New(forgotten)
		require.NoError(t, err, "nobody else runs yet")
		ended := make(chan error, 1)
		go func() { ended <- old.Run(t.Context()) }()
		moved.restart()
		require.ErrorIs(t, <-ended, ErrCloned)
		nodes[0].restart()
		nodes[1].restart()
		awaitReady(t, nodes[0].Node, nodes[1].Node, moved.Node)
		stats, err := moved.service().Stats(t.Context(), 0)
		require.NoError(t, err)
		require.EqualValues(t, 30, stats.Unique)
	})
}

// Two nodes acknowledge events while the third one is down. The disk of one of them is reset to an
// earlier copy, and the other one dies. The third node and the reset node form a majority, but
// neither has the events. They must not continue without them.
func TestANodeWhoseDiskWentBackDoesNotVoteItsEventsAway(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		var refused atomic.Int64
		nodes := startCluster(t, func(c *Config) {
			if c.Name == "n3" {
				c.appends = func(l *raftlog.Log) raft.LogStore { return refusingLog{l, &refused} }
			}
		})
		back := nodes[2]
		require.NoError(t, back.Close())
		lastNight := filepath.Join(t.TempDir(), "copy")
		require.NoError(t, os.CopyFS(lastNight, os.DirFS(back.c.DataDir)))
		for range 3 { // each run has its own session
			back.restart()
			awaitReady(t, back.Node)
			_, err := back.publish(t.Context(), bulky(0, 1))
			require.NoError(t, err)
			require.NoError(t, back.Close())
		}
		back.restart()
		awaitReady(t, back.Node)
		knows, down := nodes[0], nodes[1]
		require.NoError(t, down.Close())
		awaitReady(t, knows.Node, back.Node)
		_, err := knows.publish(t.Context(), bulky(0, 20))
		require.NoError(t, err)

		require.NoError(t, back.Close())
		require.NoError(t, os.RemoveAll(back.c.DataDir))
		require.NoError(t, os.Rename(lastNight, back.c.DataDir))
		refused.Store(1 << 40) // it can't catch up yet
		back.restart()
		// The others may not respond in time when it starts, and a machine's memory may be reset
		// together with its disk.
		back.group.SetRegression(nil)
		require.NoError(t, back.dir.Update(func(s *datadir.Identity) { s.Regression = nil }))
		require.Eventually(t, func() bool { return back.dir.Identity().Regression != nil }, time.Minute, 10*time.Millisecond,
			"it learns from the other node what it lacks")
		require.NoError(t, knows.Close())
		down.restart()
		require.Never(t, func() bool {
			_, known, _ := down.group.Leader()
			return known
		}, 5*time.Second, 10*time.Millisecond)

		refused.Store(0)
		knows.restart()
		awaitReady(t, knows.Node, down.Node, back.Node)
		for _, n := range nodes {
			stats, err := n.service().Stats(t.Context(), 0)
			require.NoError(t, err)
			require.EqualValues(t, 20, stats.Unique)
		}
		require.Eventually(t, func() bool { return back.dir.Identity().Regression == nil }, time.Minute, 10*time.Millisecond)
		require.Eventually(t, func() bool {
			_, err := back.publish(t.Context(), bulky(0, 20))
			return err == nil
		}, time.Minute, 10*time.Millisecond, "it takes events again")
	})
}

// A cluster's first node has no Join addresses. It loses its disk and starts with its usual
// command. The other nodes call it. Until then, it must not accept events, because no other node
// would have them.
func TestTheFirstNodeDoesNotFoundASecondCluster(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		first := &restartable{t: t, c: testNode(t, "n1")}
		first.restart()
		t.Cleanup(func() { require.NoError(t, first.Close()) })
		first.c.HTTPAddr, first.c.RaftAddr, first.c.GossipAddr = first.Addr(), first.raftAddr(), first.GossipAddr()
		awaitReady(t, first.Node)
		var others []*Node
		for _, name := range []string{"n2", "n3"} {
			others = append(others, start(t, testNode(t, name, first.GossipAddr())))
		}
		awaitReady(t, others...)
		awaitStatus(t, first.Node, hasVoters(3))
		_, err := first.Publish(t.Context(), someEvent("a"))
		require.NoError(t, err)

		require.NoError(t, first.Close())
		require.NoError(t, os.RemoveAll(first.c.DataDir))
		first.restart()
		testenv.Eventually(t, func() bool {
			r, err := first.Publish(t.Context(), someEvent("a"))
			require.False(t, err == nil && r.Status == oncelog.Stored, "it is stored already")
			return err == nil
		}, time.Minute, 10*time.Millisecond, "it joins again by itself")
		awaitStatus(t, first.Node, hasVoters(3))
	})
}

// Someone restores a backup to replace a single lost node, and starts that node with its usual
// command.
func TestARestoredNodeBesideItsClusterTakesNoEvents(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		c := testNode(t, "n3", nodes[0].GossipAddr(), nodes[1].GossipAddr())
		alone, err := New(testNode(t, "n3"))
		require.NoError(t, err)
		awaitReady(t, alone)
		require.NoError(t, alone.Close())
		c.DataDir = alone.config.DataDir
		require.NoError(t, nodes[2].Close())
		n := start(t, c)
		require.Eventually(t, func() bool { return n.guard.Err(oncelog.ErrNotApplied) != nil }, time.Minute, 10*time.Millisecond,
			"it finds out at the start, or soon after if the others do not answer then")
		_, err = n.Publish(t.Context(), someEvent("a"))
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		require.ErrorContains(t, err, "start it with an empty data directory")
		require.ErrorIs(t, n.service().SetRetention(t.Context(), oncelog.RetentionRule{MaxEvents: 1}), oncelog.ErrNotApplied)
		require.ErrorIs(t, n.service().RemoveRetention(t.Context(), ""), oncelog.ErrUnavailable, "it does not know the cluster's rules")
		_, err = n.tokens.Put(t.Context(), 1, nil)
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		_, err = n.tokens.Remove(t.Context(), 1)
		require.ErrorIs(t, err, oncelog.ErrUnavailable, "the token may be in the cluster")
		_, err = n.service().Stats(t.Context(), oncelog.Linearizable)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		_, err = n.service().Stats(t.Context(), oncelog.Stale)
		require.NoError(t, err)
		require.ErrorIs(t, n.Ready(t.Context()), oncelog.ErrUnavailable)
	})
}

// This is the same without Join addresses, which a cluster's first node doesn't have. The node only
// learns about the cluster from the other nodes' calls. It must not add a new node that knows no
// other node, because that node would be missing from the cluster.
func TestARestoredNodeThatKnowsNobodyTakesNoEvents(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		alone, err := New(testNode(t, "n3"))
		require.NoError(t, err)
		awaitReady(t, alone)
		require.NoError(t, alone.Close())
		require.NoError(t, nodes[2].Close())
		c := nodes[2].c
		c.DataDir, c.Join, c.BootstrapExpect, c.RequestTimeout = alone.config.DataDir, nil, 0, time.Second
		n, err := newAgain(t, c)
		require.NoError(t, err)
		run(t, n)
		testenv.Eventually(t, func() bool {
			_, err := n.Publish(t.Context(), someEvent("a"))
			require.Error(t, err, "it takes an event beside its cluster")
			return strings.Contains(err.Error(), "to replace a lost node")
		}, time.Minute, time.Millisecond)

		lost := start(t, testNode(t, "n4", n.GossipAddr()))
		require.Never(t, func() bool { return lost.dir.Identity().ClusterID == n.dir.Identity().ClusterID }, 3*time.Second, 100*time.Millisecond)
	})
}

// A node that is still catching up is told to leave, and isn't added again.
func TestANodeThatLeavesBeforeItHasCaughtUpStaysOut(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		first := start(t, testNode(t, "n1"))
		awaitReady(t, first)
		refused := new(atomic.Int64)
		refused.Store(1 << 40)
		c := testNode(t, "n2", first.GossipAddr())
		c.appends = func(l *raftlog.Log) raft.LogStore { return refusingLog{l, refused} }
		start(t, c)
		members := func() int { return len(first.group.Members().Servers) }
		require.Eventually(t, func() bool { return members() == 2 }, time.Minute, 10*time.Millisecond)
		_, err := first.Leave(t.Context(), "n2", true)
		require.NoError(t, err)
		require.Equal(t, 1, members())
		require.Never(t, func() bool { return members() != 1 }, 3*time.Second, 10*time.Millisecond)
	})
}

// A node has decided to found a cluster. One of the other founders loses its data before it can
// promise to belong to the cluster.
func TestAFounderThatWasWipedIsReplaced(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		var configs []Config
		var founders []datadir.Founder
		for i := range 3 {
			c := testNode(t, fmt.Sprintf("n%d", i+1))
			c.BootstrapExpect = 3
			n, err := New(c)
			require.NoError(t, err)
			founders = append(founders, datadir.Founder{ID: uuid.MustParse(n.ID()), Name: c.Name, Addr: n.raftAddr()})
			require.NoError(t, n.Close())
			configs = append(configs, c)
		}
		founder, err := datadir.Open(configs[0].DataDir, "n1")
		require.NoError(t, err)
		require.NoError(t, founder.Join(uuid.New(), founders...))
		require.NoError(t, founder.Close())
		require.NoError(t, os.RemoveAll(configs[1].DataDir))

		nodes := []*Node{start(t, configs[0])}
		for _, c := range configs[1:] {
			c.Join = []string{nodes[0].GossipAddr()}
			nodes = append(nodes, start(t, c))
		}
		awaitReady(t, nodes...)
		awaitStatus(t, nodes[0], hasVoters(3))
		require.NotEqual(t, founders[1].ID.String(), nodes[1].ID())
	})
}

// Three new test nodes have the address of another cluster with a name. They found their own
// cluster, and a node without a cluster name joins neither of the two.
func TestClustersWithNamesStayApart(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		named := func(name string) func(*Config) { return func(c *Config) { c.ClusterName = name } }
		production := startCluster(t, named("production"))
		test := startCluster(t, func(c *Config) {
			c.ClusterName = "test"
			c.Join = append(c.Join, production[0].GossipAddr())
		})
		lost := testNode(t, "lost", production[0].GossipAddr(), test[0].GossipAddr())
		nobody := start(t, lost)
		for _, nodes := range [][]*restartable{production, test} {
			require.Len(t, awaitStatus(t, nodes[0].Node, hasVoters(3)).Nodes, 3)
		}
		require.NotEqual(t, production[0].dir.Identity().ClusterID, test[0].dir.Identity().ClusterID)
		require.Equal(t, uuid.Nil, nobody.dir.Identity().ClusterID)

		stopped := test[2]
		require.NoError(t, stopped.Close())
		stopped.c.ClusterName = "production"
		_, err := New(stopped.c)
		require.ErrorIs(t, err, ErrForeignDirectory)
		stopped.c.ClusterName = "" // the directory contains the name
		stopped.restart()
		awaitReady(t, stopped.Node)
	})
}
