package consensus

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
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
	for name, disable := range map[string]func(*simNode){
		"a voter is down":              (*simNode).kill,
		"a voter is silent":            func(n *simNode) { n.silence(true) },
		"a voter's disk has gone back": func(n *simNode) { n.group.SetRegression(&datadir.LogRegression{Unbounded: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
				disable(others[0])
				w.stepDownWithLongestLog(leader)
				began := time.Now()
				w.awaitLeader(nil)
				require.Less(t, time.Since(began), 4*w.timing.Election)
			})
		})
	}
}

func TestAFormerLeaderDoesNotWaitForTheNodeThatItWasPromoting(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		for _, n := range others {
			require.NoError(t, leader.group.DemoteVoter(n.server().ID, 0, 0).Error())
		}
		joining := others[0]
		w.await(func() bool { return len(joining.group.Voters()) == 1 })
		leader.cutStreams(true)
		leader.group.AddVoter(joining.server().ID, joining.address(), 0, 0)
		w.await(func() bool { return leader.group.State() != raft.Leader })
		time.Sleep(w.timing.Heartbeat)
		leader.cutStreams(false)
		began := time.Now()
		w.awaitLeader(nil)
		require.Less(t, time.Since(began), 4*w.timing.Election)
	})
}

func TestAFormerLeaderReturnsIfTheOthersCannotWin(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		others[0].cutStreams(true) // it responds to calls, but can't vote
		w.stepDownWithLongestLog(leader)
		began := time.Now()
		w.awaitLeader(nil)
		require.Less(t, time.Since(began), 10*time.Second)
	})
}
