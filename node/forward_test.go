package node

import (
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A node sends the leader two batches that no correct node would create. Neither of them must reach
// the log. One batch uses another node's session, and would make the leader reject that node's own
// batches. The other one has a topic with a line feed, which readers couldn't display.
func TestALeaderTakesOnlyBatchesOfTheNodeThatSendsThem(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		sender, other := others[0], others[1]
		before := leader.group.AppliedIndex()
		sends := func(session uuid.UUID, topic string) error {
			e := someEvent("forged")
			e.Topic = topic
			b := raftfsm.Batch{Session: raftfsm.SessionID{Node: session, Run: 1<<64 - 1}, Number: 1, OldestOpen: 1, Events: 1}
			_, err := sender.client.Post(t.Context(), leader.dir.Identity().NodeID, rpc.MethodForward, raftfsm.EncodePublish(b, store.AppendRecord(nil, &e)))
			return err
		}
		err := sends(other.dir.Identity().NodeID, "order")
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		require.ErrorContains(t, err, "a batch of node "+other.ID()+", sent by node "+sender.ID())
		err = sends(sender.dir.Identity().NodeID, "a\nb")
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		require.ErrorContains(t, err, "/topic has the control character U+000A at byte 1")
		require.Equal(t, before, leader.group.AppliedIndex())
		for _, n := range nodes {
			_, err := n.publish(t.Context(), []oncelog.Event{someEvent(n.c.Name)})
			require.NoError(t, err)
		}
	})
}
