package raftfsm

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestWhichEntriesChangeWhatNodesCheckAgainst(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), history{}
	defer func() { r.close() }()
	r.apply(h.members(nodeA))
	next := func() Batch {
		return Batch{Session: SessionID{Node: nodeA, Run: 1}, Number: h.index, OldestOpen: h.index}
	}
	stamped := func(data []byte) *raft.Log {
		Stamp(data, 1)
		return h.command(data)
	}
	with := func(o Operation) *raft.Log {
		b := next()
		b.Operations = []Operation{o}
		return stamped(EncodeOperations(b))
	}
	publish := func(topic, id string) *raft.Log {
		b := next()
		b.Events = 1
		b.Records = store.AppendRecord(nil, &oncelog.Event{Topic: topic, EventID: id, Source: "s", Payload: []byte("{}")})
		return h.publish(b)
	}
	changes := func(entry *raft.Log) bool {
		require.NoError(t, r.apply(entry).Err)
		return r.fsm.LastChangeForChecks() == entry.Index
	}
	definition, err := meter.Define(&oncelog.Meter{Name: "rate", Topics: []string{"usage"}, Window: "1m", Keep: "1h"})
	require.NoError(t, err)
	cluster := uuid.New()

	require.True(t, changes(stamped(EncodeOpen(cluster))), "a new log")
	require.False(t, changes(stamped(EncodeOpen(cluster))), "a new leader")
	require.True(t, changes(publish("usage", "1")), "a new topic")
	require.False(t, changes(publish("usage", "2")), "an event")
	require.True(t, changes(with(NewCreateMeter(definition))), "a new meter")
	require.False(t, changes(with(NewBackfillMeter(store.Backfill{Meter: 1, Through: 1}))), "a step of its backfill")
	require.True(t, changes(with(NewBackfillMeter(store.Backfill{Meter: 1, After: 1, Through: 2}))), "the last step")
	require.False(t, changes(with(NewAdvanceHorizon(1, time.Hour, time.Unix(3600, 0)))), "its horizon")
	require.True(t, changes(with(NewSetKeep(1, 2*time.Hour))), "its keep")
	require.True(t, changes(with(NewRemoveMeter(1))), "its removal")
	require.True(t, changes(with(NewSchema("usage", []byte("{}")))), "a schema")
	require.True(t, changes(with(Operation{Code: PutToken, Subject: 1, Argument: []byte("t")})), "a token")
	require.True(t, changes(with(Operation{Code: RemoveToken, Subject: 1})), "a revocation")
	require.True(t, changes(with(NewRetention(oncelog.RetentionRule{Topic: "usage", MaxEvents: 1}))), "a rule")
	require.False(t, changes(with(NewTimeCheckpoint(1, 1))), "housekeeping")
	require.False(t, NewAckClaim(consumer.Ack{}).affectsChecks(), "a worker")
	require.True(t, Operation{Code: 255}.affectsChecks(), "a future operation")

	_, err = r.store.Flush()
	require.NoError(t, err)
	r.close()
	r.open()
	require.Equal(t, h.index, r.fsm.LastChangeForChecks(), "a restart")
}
