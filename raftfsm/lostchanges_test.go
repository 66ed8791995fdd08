package raftfsm

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestManualChangesSayHowToRepeatThem(t *testing.T) {
	t.Parallel()
	erase := func(ids ...uint64) Operation {
		plan := ErasurePlan{By: "ann", Reason: "ticket 7"}
		for _, id := range ids {
			plan.Events = append(plan.Events, store.ErasedEvent{ID: id})
		}
		return NewErasure(plan)
	}
	var scattered []uint64
	for i := range uint64(listedRanges + 1) {
		scattered = append(scattered, 1+2*i)
	}
	rule := oncelog.RetentionRule{Topic: "a", MaxAge: time.Hour, MaxEvents: 5}
	for want, o := range map[string]Operation{
		"erase the event at position 4":                     erase(4),
		"erase the events at positions 2, 4-6, 9":           erase(2, 4, 5, 6, 9),
		"erase 33 of the events at positions 1-65":          erase(scattered...),
		"erase the remains of expired events":               NewErasure(ErasurePlan{Expired: true}),
		`create a token to replace "night" (0000002a)`:      put(42, `{"name":"night","hash":"c2VjcmV0"}`),
		"revoke the token 0000002a":                         remove(42),
		`set the schema of "a*"`:                            NewSchema("a*", []byte("{}")),
		`remove the schema of "a"`:                          NewSchema("a", nil),
		`set the retention rule of "a" to 1h0m0s, 5 events`: NewRetention(rule),
		"remove the default retention rule":                 NewRetention(oncelog.RetentionRule{}),
		`remove the consumer "mailer"`:                      NewDeleteConsumer(consumer.Delete{Name: "mailer"}),
		"":                                                  NewTrim(store.Trim{}),
	} {
		require.Equal(t, want, o.describe(meter.Set{}, nil).text)
	}
}

func TestOnlyAppliedManualChangesAreListed(t *testing.T) {
	t.Parallel()
	r, h, cluster := newReplica(t), new(history), uuid.New()
	defer r.close()
	r.apply(h.members(nodeA), h.command(EncodeOpen(cluster)))
	revoke := EncodeOperations(operationsOf(nodeA, 1, 1, 1, remove(42)))
	r.apply(h.command(revoke))
	r.apply(h.command(revoke)) // a retry
	refused := NewDeleteConsumer(consumer.Delete{Name: "unknown"})
	require.Error(t, r.apply(h.command(EncodeOperations(operationsOf(nodeA, 1, 2, 1, refused)))).Err)

	want := []ManualChange{{Log: cluster, Index: 3, At: time.Unix(0, 0).UTC(), Text: "revoke the token 0000002a"}}
	require.Equal(t, want, r.fsm.ManualChanges())
	r.close()
	r.open()
	require.Equal(t, want, r.fsm.ManualChanges())
}

func TestAFullListOfManualChangesKeepsEachLogsLastIndex(t *testing.T) {
	t.Parallel()
	parent, own := uuid.New(), uuid.New()
	all := manualChanges{{Log: parent, Index: 1, Text: "a"}, {Log: parent, Index: 2, Text: "b"}}
	for i := range uint64(3 * maxManualChanges) {
		all = all.with(ManualChange{Log: own, Index: 3 + i, Text: "c"})
	}
	require.Len(t, all, maxManualChanges)
	require.Equal(t, ManualChange{Log: parent, Index: 2, Text: unlistedChanges}, all[0])
	require.Equal(t, ManualChange{Log: own, Index: all[2].Index - 1, Text: unlistedChanges}, all[1])
	require.Equal(t, "c", all[2].Text)
}
