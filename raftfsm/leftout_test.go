package raftfsm

import (
	"fmt"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestLeftOutTokensAndTrims(t *testing.T) {
	const token = `{"name":"shop","can":["read"],"topics":["a*"],"rate":5,"expires":"2030-01-01T00:00:00Z","hash":"c2VjcmV0"}`
	var e LeftOutEntry
	new(LeftOut).addBatch(&e, []Operation{
		{Code: PutToken, Subject: 1, Argument: []byte(token)},
		{Code: RemoveToken, Subject: 255},
		NewTrim(store.Trim{Removed: store.Removed{Last: 7}}),
		NewTrim(store.Trim{Topic: timeSubject, Removed: store.Removed{Last: 9}}),
	})
	require.Len(t, e.Changes, 2)
	shop := TokenRequest{Name: "shop", Can: []string{"read"}, Topics: []string{"a*"}, Rate: 5, Expires: "2030-01-01T00:00:00Z"}
	require.Equal(t, shop, e.Changes[0].Request)
	require.Equal(t, RevocationRequest{Token: 255}, e.Changes[1].Request)
	require.EqualValues(t, 7, e.LastTrimmed)
	require.False(t, e.Destroys)
}

// An erasure of expired events also names the dead letters whose events retention has removed. A restored or
// related log may still have those events, and nobody has asked to erase them. But a person may also have named
// such a position, so the text must list them all.
func TestARepeatedErasureOfExpiredEventsSparesWhatRetentionHadRemoved(t *testing.T) {
	t.Parallel()
	const advice = ", so only erase what the request itself named"
	removed := func(id uint64) store.ErasedEvent { return store.ErasedEvent{ID: id, Topic: store.RemovedTopic} }
	for name, c := range map[string]struct {
		plan     ErasurePlan
		ids      []uint64
		text     string
		position uint64
	}{
		"only dead letters": {
			plan:     ErasurePlan{Expired: true, Events: []store.ErasedEvent{removed(1), removed(2), removed(3)}},
			text:     "erase the remains of expired events; retention had already removed the events at positions 1-3" + advice,
			position: 3,
		},
		"a stored event too": {
			plan: ErasurePlan{Expired: true, Events: []store.ErasedEvent{removed(1), {ID: 2}, removed(3)}},
			ids:  []uint64{2}, position: 3,
			text: "erase the event at position 2, and the remains of expired events; retention had already removed the events at positions 1, 3" + advice,
		},
		"removed events that a person has named": {
			plan: ErasurePlan{Events: []store.ErasedEvent{removed(1), {ID: 2}}},
			ids:  []uint64{1, 2}, text: "erase the events at positions 1-2", position: 2,
		},
	} {
		t.Run(name, func(t *testing.T) {
			r, h := newReplica(t), new(history)
			defer r.close()
			orders := Batch{Session: SessionID{Node: nodeA, Run: 1}, Number: 1, OldestOpen: 1, Events: 3}
			for i := range orders.Events {
				order := oncelog.Event{Topic: "order", EventID: fmt.Sprint(i), Source: "shop", Payload: []byte("{}")}
				orders.Records = store.AppendRecord(orders.Records, &order)
			}
			r.apply(h.members(nodeA), h.publish(orders))
			erasure := h.command(EncodeOperations(operationsOf(nodeA, 1, 2, 1, NewErasure(c.plan))))

			restored := r.fsm.LeftOut().Next(erasure)
			assert.Equal(t, oncelog.Erasure{IDs: c.ids, Expired: c.plan.Expired}, restored.Changes[0].Request, "the request after a restore")
			assert.Equal(t, c.text, restored.Changes[0].Text, "the text after a restore")
			assert.Equal(t, c.position, restored.LastErased, "what a restore warns of")
			assert.Equal(t, []string{c.text}, r.fsm.ManualChangesIn(erasure), "the text for another log's backups")

			require.NoError(t, r.apply(erasure).Err)
			lost := r.fsm.ManualChanges()[0]
			assert.Equal(t, c.text, lost.Text, "the text after a fence")
			assert.Equal(t, c.position, lost.Position, "the position after a fence")
		})
	}
}

// The record of the members' kinds has the form of trims, with a node's id in the place of the positions.
func TestTheRecordOfKindsRemovesNoEvents(t *testing.T) {
	t.Parallel()
	record := new(history).command(EncodeKinds(Kinds{uuid.MustParse("6ba7b810-9dad-11d1-80b4-00c04fd430c8"): LatestKind}))
	require.Zero(t, new(LeftOut).Next(record))
}
