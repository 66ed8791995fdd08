package raftfsm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// The record of kinds survives restarts and snapshots. It changes nothing that nodes compare,
// because earlier versions don't keep it.
func TestTheLogRecordsWhichKindsMembersKnow(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer func() { r.close() }()
	r.apply(h.members(nodeA, nodeB), h.command(EncodeOpen(home)))
	require.Equal(t, Kinds{}, r.fsm.Kinds())
	_, before := r.fsm.State()

	r.apply(h.command(EncodeKinds(Kinds{nodeA: KindRetries, nodeB: KindRetries})))
	want := Kinds{nodeA: LatestKind + 1, nodeB: KindMixed}
	command := EncodeKinds(want)
	require.Equal(t, KindMixed, KindOf(command), "all versions know this kind")
	r.apply(h.command(command))
	require.Equal(t, want, r.fsm.Kinds())
	_, after := r.fsm.State()
	require.Equal(t, before, after)

	follower := newReplica(t)
	r.send(follower)
	require.Equal(t, want, follower.fsm.Kinds())
	follower.close()
	_, err := Verify(t.Context(), "data", store.Options{FS: follower.fs})
	require.NoError(t, err)
	follower.open()
	defer follower.close()
	require.Equal(t, want, follower.fsm.Kinds())
}

func TestWhichKindsTheStateUses(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer r.close()
	r.apply(h.members(nodeA), h.command(EncodeOpen(home)))
	requireUses := func(latest Kind) {
		t.Helper()
		for kind := KindPublish; kind <= LatestKind+1; kind++ {
			require.Equal(t, kind <= latest, r.fsm.Uses(kind), "kind %d", kind)
		}
	}
	put := func(number uint64, p consumer.Put) {
		data := EncodeOperations(operationsOf(nodeA, 1, number, 1, NewPutConsumer(p)))
		StampTick(data, number)
		Stamp(data, 1)
		require.NoError(t, r.apply(h.command(data)).Err)
	}
	requireUses(KindMixed)
	put(1, consumer.Put{Name: "limited", Settings: oncelog.ConsumerSettings{MaxAttempts: 1}})
	requireUses(KindConsumers)
	put(2, consumer.Put{Name: "tracking", Tracks: true})
	requireUses(KindRetries)
}

// If only one of the two were raised, a restart would change later results.
func TestTheMachineAndItsStoreMustHaveTheSameVersion(t *testing.T) {
	t.Parallel()
	if !invariant.Enabled {
		t.Skip(`needs the tag oncelog_invariants: "make test" runs it`)
	}
	r, h := newReplica(t), &history{}
	defer r.close()
	r.fsm.version = version.Holds
	require.PanicsWithValue(t, "the state machine has version 7, but its store has version 3",
		func() { r.apply(h.members(nodeA)) })
}
