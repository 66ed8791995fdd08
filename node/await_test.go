package node

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// awaitStatus waits until a node's status fulfills a condition, and returns that status.
func awaitStatus(t *testing.T, n *Node, holds func(oncelog.Cluster) bool) (view oncelog.Cluster) {
	t.Helper()
	testenv.Eventually(t, func() bool {
		var err error
		view, err = n.service().Cluster(t.Context())
		return err == nil && holds(view)
	}, time.Minute, 50*time.Millisecond, "the status is ", &view)
	return view
}

// advises is a condition for awaitStatus.
func advises(text string) func(oncelog.Cluster) bool {
	return func(c oncelog.Cluster) bool { return strings.Contains(c.Health.Advice, text) }
}

// hasVoters is a condition for awaitStatus. It also requires that they survive as many failures as they can.
func hasVoters(want int) func(oncelog.Cluster) bool {
	return func(c oncelog.Cluster) bool { return c.Voters == want && c.FailureTolerance == (want-1)/2 }
}

func awaitReady(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		var reason error
		ready := func() bool { reason = n.Ready(t.Context()); return reason == nil }
		for begin := time.Now(); !ready(); time.Sleep(20 * time.Millisecond) {
			require.Less(t, time.Since(begin), time.Minute, "node %s is not ready: %v; it has failed: %v", n.config.Name, reason, n.failed())
		}
		// The first leader writes this entry on its own, which must not surprise a test that counts entries.
		require.Eventually(t, func() bool { return len(n.group.FSM.Kinds()) > 0 }, time.Minute, time.Millisecond)
	}
}

// awaitRecorded waits until a node has recorded in node.json that it belongs to its cluster. Its
// files then stay as they are while nobody publishes.
func awaitRecorded(t *testing.T, n *Node) {
	t.Helper()
	require.Eventually(t, func() bool {
		own := n.dir.Identity()
		return own.MemberAt > 0 && len(own.Founding) == 0
	}, time.Minute, time.Millisecond)
}

// awaitReleased waits until a failed node no longer writes to its directory, because the test
// removes it next.
func awaitReleased(t *testing.T, dir string) {
	t.Helper()
	require.Eventually(t, func() bool {
		_, lock, err := datadir.OpenStopped(dir)
		return err == nil && durable.Release(lock) == nil
	}, time.Minute, 10*time.Millisecond, "the failed node lets go of its directory")
}

// awaitSameState waits until all nodes have applied the same index, and requires equal states and
// digests.
func awaitSameState(t *testing.T, nodes []*restartable) store.State {
	t.Helper()
	// The states are read first, because the cluster may write another entry at any time, as after an
	// election.
	states, digests := make([]store.State, len(nodes)), make([]raftfsm.Digest, len(nodes))
	require.Eventually(t, func() bool {
		for i, n := range nodes {
			states[i], digests[i] = n.group.FSM.State()
			if at := states[0].Applied; states[i].Applied != at || n.group.CommitIndex() != at.Index {
				return false
			}
		}
		return true
	}, time.Minute, 10*time.Millisecond, "the nodes get level")
	for i, n := range nodes {
		require.Equal(t, states[0], states[i], "node %s", n.c.Name)
		require.Equal(t, digests[0], digests[i], "node %s", n.c.Name)
	}
	return states[0]
}

// requireCounters waits until all nodes have applied the same index, and requires equal states and
// the counters want.
func requireCounters(t *testing.T, nodes []*restartable, want store.Counters) {
	t.Helper()
	require.Equal(t, want, awaitSameState(t, nodes).Counters)
}
