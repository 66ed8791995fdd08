package raftfsm

import (
	"testing"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestWhichEntriesAreRoutine(t *testing.T) {
	t.Parallel()
	stamped := func(data []byte) *raft.Log {
		Stamp(data, 1)
		_, err := Decode(data)
		require.NoError(t, err)
		return &raft.Log{Data: data}
	}
	with := func(all ...Operation) *raft.Log {
		return stamped(EncodeOperations(Batch{Number: 1, OldestOpen: 1, Operations: all}))
	}
	for name, entry := range map[string]*raft.Log{
		"an election":  {Type: raft.LogNoop},
		"a new member": {Type: raft.LogConfiguration},
		"a new term":   stamped(EncodeOpen(uuid.New())),
		"housekeeping": with(NewTimeCheckpoint(1, 1), NewTrim(store.Trim{Topic: 1}), NewExpireHolds(), NewSkipClaims()),
		"a purge":      with(NewErasureNote(routineNote, "", ""), NewAckClaim(consumer.Ack{})),
	} {
		require.True(t, IsRoutine(entry), name)
	}
	for name, entry := range map[string]*raft.Log{
		"an ack":             with(NewTimeCheckpoint(1, 1), NewAckClaim(consumer.Ack{Name: "billing", Claim: 1})),
		"an erasure":         with(NewErasureNote("purged holds", "", "")),
		"a revoked token":    with(Operation{Code: RemoveToken, Subject: 1}),
		"a mark":             with(NewMark("resumed")),
		"an unknown type":    {Type: 99},
		"an unknown command": {Data: []byte("from a later version")},
	} {
		require.False(t, IsRoutine(entry), name)
		require.Equal(t, name == "a mark", IsRoutineExcept(entry, NewMark("resumed")), name)
	}
}
