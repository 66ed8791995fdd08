package consensus

import (
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm"
)

// A leader dies with entries that were never committed. The others then purge their logs, so it needs
// a snapshot, which ends among those entries or at the last one.
func TestAnOldLeaderCatchesUpAfterAPurge(t *testing.T) {
	t.Parallel()
	const written = 3 // by the new leader, after the two entries that open its term
	for _, uncommitted := range []int{2 + written, 50} {
		withLeader(t, simLatency, func(t *testing.T, w *simWorld, old *simNode, others []*simNode) {
			old.cutStreams(true)
			old.dropStreams()
			for range uncommitted {
				go old.group.Apply(raftfsm.EncodeOpen(w.cluster), time.Second)
			}
			time.Sleep(w.timing.Lease / 2)
			old.kill()
			old.cutStreams(false)

			leader := w.awaitLeader(old)
			for range written {
				w.write(leader)
			}
			applied := leader.store.Applied()
			last, err := old.log.LastIndex()
			require.NoError(t, err)
			require.GreaterOrEqual(t, last, applied.Index)
			hasApplied := func(nodes ...*simNode) func() bool {
				isBehind := func(n *simNode) bool { return n.store.Applied() != leader.store.Applied() }
				return func() bool { return !slices.ContainsFunc(nodes, isBehind) }
			}
			w.await(hasApplied(others...))
			for _, n := range others {
				require.NoError(t, n.group.truncate(applied.Index-1))
				require.ErrorIs(t, n.group.recent.GetLog(applied.Index-1, new(raft.Log)), raft.ErrLogNotFound,
					"in the cache")
			}

			time.Sleep(2 * transportTimeout) // a request that is still dialing has the entries
			old.start()
			w.await(hasApplied(old))
			w.write(leader)
			w.await(hasApplied(old))
			require.Equal(t, uint64(1), old.fsm.Restored())
			require.Equal(t, leader.group.LastIndex(), old.group.LastIndex())
		})
	}
}
