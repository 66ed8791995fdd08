package consensus

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
)

// stepDownWithLongestLog makes a leader lose its lease, with an entry that no other node has.
func (w *simWorld) stepDownWithLongestLog(leader *simNode) {
	leader.cutStreams(true)
	w.write(leader) // it fails when the lease ends
	// Raft makes a last attempt to send the entry.
	time.Sleep(w.timing.Heartbeat)
	leader.cutStreams(false)
}

func TestAFormerLeaderThatTheMajorityNeedsDoesNotWait(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		others[0].kill()
		w.stepDownWithLongestLog(leader)
		began := time.Now()
		w.awaitLeader(nil)
		require.Less(t, time.Since(began), 3*w.timing.Election)
	})
}

func TestAFormerLeaderReturnsIfTheOthersCannotWin(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		for _, n := range others {
			n.group.SetRegression(&datadir.LogRegression{Term: leader.group.CurrentTerm(), Index: leader.group.LastIndex() + 1})
		}
		w.stepDownWithLongestLog(leader)
		began := time.Now()
		require.Equal(t, leader.id, w.awaitLeader(nil).id)
		require.Less(t, time.Since(began), 7*time.Second)
	})
}
