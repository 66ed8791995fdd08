package raftfsm

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestACopyHasTheDigestOfItsLogPosition(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer r.close()
	r.apply(h.members(nodeA), h.publish(batchOf(nodeA, 1, 1, 1, event("t", "x", "{}"), event("t", "x", "{}"))),
		h.command(command(operationsOf(nodeA, 1, 2, 2, put(7, "token")), 9)))
	state, digest := r.fsm.State()
	checkpoint, err := r.store.Checkpoint()
	require.NoError(t, err)
	defer func() { require.NoError(t, checkpoint.Close()) }()
	r.apply(h.publish(batchOf(nodeA, 1, 3, 3, event("t", "later", "{}"))))

	copied, err := ReadCopy(checkpoint)
	require.NoError(t, err)
	require.Len(t, copied.Servers, 1)
	require.Equal(t, Verified{State: state, Digest: digest, ProcessedAt: 1000, Cluster: r.fsm.Cluster(), Servers: copied.Servers, Tokens: 1, Retention: []oncelog.RetentionRule{}}, copied)
}

func TestRefoundKeepsTheEventsAndEndsTheSessions(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer r.close()
	old := batchOf(nodeA, 1, 1, 1, event("t", "x", "{}"))
	rule := oncelog.RetentionRule{Topic: "t", MaxAge: time.Hour}
	r.apply(h.members(nodeA, nodeB), h.publish(old), h.command(command(operationsOf(nodeA, 1, 2, 1, put(7, "token"), NewRetention(rule)), 9)))
	before, _ := r.fsm.State()

	cluster, first := uuid.New(), uuid.New()
	at, err := Refound(r.store, cluster, raft.Server{ID: raft.ServerID(first.String()), Address: "new"})
	require.NoError(t, err)
	require.Equal(t, store.RaftPosition{Index: before.Applied.Index + 1, Term: before.Applied.Term}, at)
	r.close()
	r.open()

	state, _ := r.fsm.State()
	require.Equal(t, before.Counters, state.Counters)
	require.Equal(t, before.Topics, state.Topics)
	require.Equal(t, cluster, r.fsm.Cluster())
	require.Equal(t, []Ancestor{{Cluster: uuid.Nil, Events: before.Unique}}, r.fsm.Ancestors())
	require.Equal(t, Tokens{7: []byte("token")}, r.fsm.tokens)
	claims := r.fsm.Consumers().LastClaim
	require.Greater(t, claims, uint64(1<<32), "workers may still hold claims from after the backup")
	require.Less(t, claims, uint64(1<<53)/2, "JavaScript reads it exactly")
	rule.Resting = true
	require.Equal(t, []oncelog.RetentionRule{rule}, r.fsm.Retention())
	c, index := r.fsm.ConfigurationEntry()
	require.Equal(t, at.Index, index)
	require.Equal(t, []raft.Server{{ID: raft.ServerID(first.String()), Address: "new"}}, c.Servers)
	require.Empty(t, r.fsm.byNode)

	h.index = at.Index
	require.ErrorIs(t, r.apply(h.publish(old)).Err, ErrNotMember)
	again := batchOf(first, 1, 1, 1, event("t", "x", "{}"), event("t", "y", "{}"))
	require.Equal(t, []store.Outcome{{ID: 1, Duplicate: true}, {ID: 2}}, r.apply(h.publish(again)).Outcomes)

	follower := newReplica(t)
	defer follower.close()
	r.send(follower)
	require.Equal(t, []oncelog.RetentionRule{rule}, follower.fsm.Retention(), "also after a snapshot")
	rule.Resting = false
	require.NoError(t, r.apply(h.publish(operationsOf(first, 1, 2, 1, NewRetention(rule)))).Err)
	require.Equal(t, []oncelog.RetentionRule{rule}, r.fsm.Retention(), "setting it again ends the rest")
}
