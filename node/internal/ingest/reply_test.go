package ingest

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestAReplyCarriesOutcomesAndTheStateMachinesErrors(t *testing.T) {
	t.Parallel()
	outcomes := []store.Outcome{{ID: 5}, {ID: 1 << 61, Duplicate: true}, {ID: 3, Duplicate: true, Conflict: true}}
	reply, err := EncodeReply(outcomes, nil)
	require.NoError(t, err)
	require.Equal(t, []byte{
		0,
		0, 0, 0, 0, 0, 0, 0, 5 << 2,
		1 << 7, 0, 0, 0, 0, 0, 0, 2,
		0, 0, 0, 0, 0, 0, 0, 3<<2 | 3,
	}, reply, "as EncodeReply says")
	got, err := DecodeReply(reply)
	require.NoError(t, err)
	require.Equal(t, outcomes, got)

	for _, known := range []error{raftfsm.ErrSessionExpired, raftfsm.ErrNotMember, raftfsm.ErrTooManyTokens, raftfsm.ErrTooManyRules} {
		reply, err := EncodeReply(nil, known)
		require.NoError(t, err)
		_, err = DecodeReply(reply)
		require.ErrorIs(t, err, known)
	}
	other := errors.New("leadership lost")
	_, err = EncodeReply(nil, other)
	require.ErrorIs(t, err, other)
}

// Earlier versions expect the time in the place of the id, so the reply must keep it there.
func TestAReplyCarriesTheTimeThatAnotherHolderHasLeft(t *testing.T) {
	t.Parallel()
	outcomes := []store.Outcome{{ID: 60, HeldMillis: 60, Refusal: store.Refusal{Reason: meter.OtherHolder}}, {ID: 7}}
	reply, err := EncodeReply(outcomes, nil)
	require.NoError(t, err)
	require.Equal(t, []byte{replyMetered, 0, 0, 0, 0, 0, 0, 0, 60 << 2}, reply[:9])
	got, err := DecodeReply(reply)
	require.NoError(t, err)
	require.Equal(t, outcomes, got)
}

// Earlier versions must find a plain duplicate, without a reason for a refusal.
func TestAReplyMarksADuplicateOfAnErasedEvent(t *testing.T) {
	t.Parallel()
	outcomes := []store.Outcome{{ID: 3, Duplicate: true, Erased: true}, {ID: 4, Duplicate: true}}
	reply, err := EncodeReply(outcomes, nil)
	require.NoError(t, err)
	require.Equal(t, []byte{replyMetered, 0, 0, 0, 0, 0, 0, 0, 3<<2 | 2, 0, 255, 255, 255, 255, 0, 0}, reply[:16])
	got, err := DecodeReply(reply)
	require.NoError(t, err)
	require.Equal(t, outcomes, got)
}

func TestAnUnreadableReplyLeavesTheOutcomeUnknown(t *testing.T) {
	t.Parallel()
	for _, reply := range [][]byte{nil, {200}, {0, 1}, make([]byte, 8)} {
		_, err := DecodeReply(reply)
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown, "%v", reply)
	}
}
