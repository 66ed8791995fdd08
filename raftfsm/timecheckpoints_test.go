package raftfsm

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store"
)

// Earlier versions apply a time checkpoint as a trim, and their state stays equal to that of nodes
// that store it.
func TestEarlierVersionsApplyTimeCheckpoints(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer r.close()
	r.apply(h.members(nodeA), h.publish(batchOf(nodeA, 1, 1, 1, event("t", "x", "{}"), event("t", "y", "{}"))))
	o := NewTimeCheckpoint(5, 1)
	require.Equal(t, Operation{Code: 7, Subject: 1<<31 - 1, Argument: []byte("\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x00")}, o)
	require.NoError(t, o.check())
	require.Equal(t, KindMixed, kindOf([]Operation{o}))

	before, digest := r.fsm.State()
	h.index++
	require.NoError(t, r.store.Write(store.RaftPosition{Index: h.index, Term: 1}, []store.Step{{Trims: []store.Trim{o.trim()}}}, r.fsm.save))
	after, _ := r.fsm.State()
	require.Equal(t, before.Topics, after.Topics)
	require.Equal(t, before.Digest, after.Digest)

	m := r.fsm.machine
	m.timeline = timeline{{Tick: 5, Last: 1}}
	require.Equal(t, digest, digestOf(before, m.encode(), &m))
}

func TestTimeCheckpointsAreReplicated(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer func() { r.close() }()
	r.apply(h.members(nodeA), h.command(EncodeOpen(home)))
	require.Equal(t, []TimeCheckpoint{{}}, r.fsm.TimeCheckpoints())
	r.apply(h.publish(batchOf(nodeA, 1, 1, 1, event("t", "x", "{}"), event("t", "y", "{}"))))
	r.apply(h.publish(operationsOf(nodeA, 1, 2, 1, NewTimeCheckpoint(70, 1))))
	want := []TimeCheckpoint{{}, {Tick: 70, Last: 1, Clock: 3000}}
	require.Equal(t, want, r.fsm.TimeCheckpoints())
	require.Equal(t, uint64(70), r.fsm.Tick())
	for i, late := range []Operation{NewTimeCheckpoint(70, 2), NewTimeCheckpoint(60, 2), NewTimeCheckpoint(80, 0)} {
		r.apply(h.publish(operationsOf(nodeA, 1, uint64(3+i), 1, late)))
		require.Equal(t, want, r.fsm.TimeCheckpoints(), "a leader that was replaced has sent it")
	}

	follower := newReplica(t)
	r.send(follower)
	require.Equal(t, want, follower.fsm.TimeCheckpoints())
	follower.close()
	_, err := Verify(t.Context(), "data", store.Options{FS: follower.fs})
	require.NoError(t, err)

	_, err = Refound(r.store, uuid.New(), raft.Server{ID: raft.ServerID(nodeB.String()), Address: "new"})
	require.NoError(t, err)
	r.close()
	r.open()
	require.Equal(t, want, r.fsm.TimeCheckpoints(), "the events of a restored log don't get younger")
}

// Few checkpoints are kept, but the error in an event's age is still only a small fraction of that
// age.
func TestTimeCheckpointsAreThinnedOut(t *testing.T) {
	t.Parallel()
	const minute = uint64(time.Minute / time.Millisecond)
	var all timeline
	for n := range uint64(20_000) { // two weeks
		all = all.with(TimeCheckpoint{Tick: n * minute, Last: n * 10})
		if n%997 != 0 {
			continue
		}
		require.Less(t, len(all), 600)
		require.Equal(t, TimeCheckpoint{}, all[0])
		for i, m := range all[1:] {
			require.LessOrEqual(t, m.Tick-all[i].Tick, max(minute, (n*minute-m.Tick)/gapShare))
		}
	}
	idle := all.last()
	for n := range uint64(5) {
		all = all.with(TimeCheckpoint{Tick: idle.Tick + (n+1)*minute, Last: idle.Last})
	}
	require.Equal(t, []TimeCheckpoint{idle, {Tick: idle.Tick + 5*minute, Last: idle.Last}}, []TimeCheckpoint(all[len(all)-2:]), "without new events, the first and the last are enough")
}
