package raftfsm

import (
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func putWhere(where []string) Operation {
	return NewPutConsumer(consumer.Put{Name: "c", Settings: oncelog.ConsumerSettings{Where: where}})
}

// Earlier versions would misread these operations, so each needs a kind at which they stop.
func TestFiltersHaveTheirOwnKind(t *testing.T) {
	t.Parallel()
	noLimits := strings.Repeat("\x00", 16)
	prefix := oncelog.RetentionRule{Topic: "a*", MaxAge: time.Minute}
	literal := oncelog.RetentionRule{Topic: "a*", MaxAge: time.Minute, Literal: true}
	for _, c := range []struct {
		operation Operation
		kind      Kind
		argument  string
	}{
		{NewRetention(prefix), KindFilters, "\x02a*\x80\x00\x00\x00\x00\x00\x00\x3c" + noLimits},
		{NewRetention(oncelog.RetentionRule{Forever: true}), KindFilters, "\x00\x40\x00\x00\x00\x00\x00\x00\x00" + noLimits},
		{NewRetention(literal), KindMixed, "\x02a*\x00\x00\x00\x00\x00\x00\x00\x3c" + noLimits},
		{NewRetention(oncelog.RetentionRule{Topic: "a*"}), KindMixed, "\x02a*\x00\x00\x00\x00\x00\x00\x00\x00" + noLimits},
		{putWhere([]string{"a=1"}), KindFilters, "\x01c\x00\x00\x00\x00\x00\x00\x00\x00\x01\x01\x03a=1"},
		{putWhere([]string{}), KindFilters, "\x01c\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00"},
		{putWhere(nil), KindConsumers, "\x01c\x00\x00\x00\x00\x00\x00\x00\x00"},
	} {
		require.Equal(t, c.argument, string(c.operation.Argument))
		data := EncodeOperations(operationsOf(nodeA, 1, 1, 1, c.operation))
		require.Equal(t, c.kind, KindOf(data), "%q", c.argument)
		decoded, err := Decode(data)
		require.NoError(t, err)
		require.Equal(t, c.kind, kindOf(decoded.Batches[0].Operations), "%q", c.argument)
	}

	fromFirstRelease, _, err := decodeRule([]byte("\x02a*\x00\x00\x00\x00\x00\x00\x00\x3c" + noLimits))
	require.NoError(t, err)
	require.Equal(t, literal, fromFirstRelease, "an upgrade doesn't make a name a prefix")
	_, _, err = decodeRule([]byte("\x01a\x80\x00\x00\x00\x00\x00\x00\x3c" + noLimits))
	require.ErrorContains(t, err, "flags")
}

func TestFiltersSurviveRestartsSnapshotsAndRestores(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer func() { r.close() }()
	r.apply(h.members(nodeA))
	rules := []oncelog.RetentionRule{{Topic: "a*", MaxEvents: 1}, {Topic: "ab", Forever: true}}
	where := []string{"level=error", "ms>5"}
	batch := operationsOf(nodeA, 1, 1, 1, NewRetention(rules[0]), NewRetention(rules[1]), putWhere(where))
	require.NoError(t, r.apply(h.publish(batch)).Err)
	require.NoError(t, r.apply(h.publish(operationsOf(nodeA, 1, 2, 1, putWhere(nil)))).Err)
	_, digest := r.fsm.State()
	requireKept := func(r *replica) {
		t.Helper()
		require.Equal(t, rules, r.fsm.Retention())
		require.Equal(t, where, r.fsm.Consumers().Find("c").Settings.Where)
		_, now := r.fsm.State()
		require.Equal(t, digest, now)
	}
	r.close()
	r.open()
	requireKept(r)
	follower := newReplica(t)
	defer follower.close()
	r.send(follower)
	requireKept(follower)

	_, err := Refound(follower.store, uuid.UUID{9}, raft.Server{ID: raft.ServerID(nodeA.String())})
	require.NoError(t, err)
	restored, err := loadMachine(follower.store)
	require.NoError(t, err)
	rules[0].Resting = true
	require.Equal(t, rules, restored.rules.sorted(), "a rule that removes nothing needs no confirmation")
	require.Equal(t, where, restored.consumers.Find("c").Settings.Where)
}

// Only the store's version keeps an earlier program from opening the data, and from removing what a
// rule for a prefix keeps.
func TestFiltersRaiseTheVersionOfTheStore(t *testing.T) {
	t.Parallel()
	for want, operations := range map[uint8][]Operation{
		6: {NewRetention(oncelog.RetentionRule{Topic: "a*", MaxEvents: 1}), putWhere([]string{"a=1"})},
		0: {NewRetention(oncelog.RetentionRule{Topic: "a", MaxEvents: 1}), putWhere(nil)},
	} {
		for _, o := range operations {
			m, _, err := decodeMetadata(nil)
			require.NoError(t, err)
			m.version = version.First
			_, step, err := m.operate([]Operation{o}, nil)
			require.NoError(t, err)
			require.Equal(t, store.Step{Version: want}, step)
			require.Equal(t, want != 0, m.uses(KindFilters))
		}
	}
}
