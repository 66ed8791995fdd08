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

// A change of the others' turn must pass all of these cases together. Add the case that it's made for.
func TestHowSoonAFormerLeaderReturns(t *testing.T) {
	t.Parallel()
	const ms, soon = time.Millisecond, 3 * time.Second
	slowSyncs := func(d time.Duration) func(*simNode) { return func(n *simNode) { n.disk.slowSync.Store(int64(d)) } }
	for _, test := range []struct {
		name string
		// fault affects one of the other voters.
		fault func(*simNode)
		// first and again limit the time without a leader, after the leader has stepped down once and twice.
		first, again time.Duration
	}{
		{"a voter is down", (*simNode).kill, soon, soon},
		{"a voter is silent", func(n *simNode) { n.silence(true) }, soon, soon},
		{"a voter's disk has gone back", func(n *simNode) { n.group.SetRegression(&datadir.LogRegression{Unbounded: true}) }, soon, soon},
		{"a voter's syncs take 3 s", slowSyncs(3000 * ms), soon, soon},
		{"a voter's syncs take 600 ms", slowSyncs(600 * ms), soon, 10 * time.Second},
		{"a voter responds to calls, but can't vote", func(n *simNode) { n.cutStreams(true) }, soon, 10 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
				test.fault(others[0])
				for _, limit := range []time.Duration{test.first, test.again} {
					w.stepDownWithLongestLog(leader)
					began := time.Now()
					leader = w.awaitLeader(nil)
					require.Less(t, time.Since(began), limit)
				}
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
		joining.group.lastComeback.Store(&comeback{leader.id, time.Now()}) // or it would never have to wait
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
