package raftfsm

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestRetentionGolden(t *testing.T) {
	t.Parallel()
	rule := oncelog.RetentionRule{Topic: "ab", MaxAge: time.Minute, MaxEvents: 2, MaxBytes: 3}
	want := Operation{Code: 6, Argument: []byte("\x02ab" + strings.Repeat("\x00", 7) + "\x3c" + strings.Repeat("\x00", 7) + "\x02" + strings.Repeat("\x00", 7) + "\x03")}
	require.Equal(t, want, NewRetention(rule))
	require.NoError(t, want.check())

	rule.Resting = true
	want = Operation{Code: 6, Argument: []byte("\x02ab\x00\x00\x00\x01\x00\x00\x00\x3c\x80" + strings.Repeat("\x00", 6) + "\x02\x80" + strings.Repeat("\x00", 6) + "\x03")}
	require.Equal(t, want, NewRetention(rule))
	require.NoError(t, want.check())

	cut := store.Trim{Topic: 7, First: 1, Removed: store.Removed{Last: 2, Events: 3, Bytes: 4}}
	o := NewTrim(cut)
	require.Equal(t, Operation{Code: 7, Subject: 7, Argument: []byte("\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00\x00\x00\x00\x04")}, o)
	require.NoError(t, o.check())
	require.Equal(t, cut, o.trim())
}

func TestRulesRoundTrip(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		all := make(rules)
		for _, topic := range rapid.SliceOfDistinct(rapid.StringN(0, 20, oncelog.MaxNameBytes), rapid.ID).Draw(t, "topics") {
			all[topic] = oncelog.RetentionRule{
				Topic: topic, MaxAge: time.Duration(rapid.Int64Range(0, 1<<33).Draw(t, "seconds")) * time.Second,
				MaxEvents: rapid.Uint64Max(restingLimit-1).Draw(t, "events"), MaxBytes: rapid.Uint64().Draw(t, "bytes"),
			}
		}
		if rapid.Bool().Draw(t, "resting") {
			for topic, rule := range all {
				rule.MaxAge, rule.MaxBytes = min(rule.MaxAge, restingSeconds*time.Second), rule.MaxBytes%restingLimit
				all[topic] = rule
			}
			all = all.rest()
		}
		data := all.encode()
		got, err := decodeRules(data)
		require.NoError(t, err)
		require.Equal(t, all, got)
		if len(data) > 0 {
			_, err = decodeRules(data[:len(data)-1])
			require.Error(t, err)
		}
	})
}

// Nodes whose version doesn't know resting rules must have the same digest. So this version keeps a
// rule's bytes unchanged, whatever they are.
func TestRulesKeepTheirBytes(t *testing.T) {
	t.Parallel()
	numbers := []uint64{0, 1, restingSeconds - 1, restingSeconds, maxSeconds, restingLimit - 1, restingLimit, math.MaxUint64}
	for _, seconds := range numbers[:5] {
		for _, events := range numbers {
			for _, bytes := range numbers {
				data := []byte("\x01t")
				for _, n := range []uint64{seconds, events, bytes} {
					data = binary.BigEndian.AppendUint64(data, n)
				}
				r, rest, err := decodeRule(data)
				require.NoError(t, err)
				require.Empty(t, rest)
				require.Equal(t, data, appendRule(nil, r))
			}
		}
	}
	const longest = time.Duration(maxSeconds) * time.Second
	for _, age := range []time.Duration{0, longest} {
		data := appendRule(nil, oncelog.RetentionRule{MaxAge: age, Resting: true})
		_, _, err := decodeRule(data)
		require.NoError(t, err, "an age is never longer than all programs accept")
	}
}

func TestRulesAreReplicated(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer func() { r.close() }()
	r.apply(h.members(nodeA))
	number := uint64(0)
	set := func(rule ...oncelog.RetentionRule) BatchResult {
		number++
		b := operationsOf(nodeA, 1, number, 1)
		for _, rule := range rule {
			b.Operations = append(b.Operations, NewRetention(rule))
		}
		return r.apply(h.publish(b))
	}
	require.Empty(t, r.fsm.Retention())
	_, none := r.fsm.State()
	all := oncelog.RetentionRule{MaxAge: time.Hour}
	sensor := oncelog.RetentionRule{Topic: "sensor", MaxEvents: 5}
	require.NoError(t, set(sensor, all).Err)
	want := []oncelog.RetentionRule{all, sensor}
	require.Equal(t, want, r.fsm.Retention())
	_, digest := r.fsm.State()
	require.NotEqual(t, none, digest)

	follower := newReplica(t)
	r.send(follower)
	require.Equal(t, want, follower.fsm.Retention())
	_, same := follower.fsm.State()
	require.Equal(t, digest, same)
	follower.close()
	verified, err := Verify(t.Context(), "data", store.Options{FS: follower.fs})
	require.NoError(t, err)
	require.Equal(t, digest, verified.Digest)

	var many []oncelog.RetentionRule
	for i := range MaxRules {
		many = append(many, oncelog.RetentionRule{Topic: fmt.Sprint(i), MaxEvents: 1})
	}
	require.ErrorIs(t, set(many...).Err, ErrTooManyRules)
	require.Equal(t, want, r.fsm.Retention(), "all or none")
	number++
	mixed := []Operation{NewAckClaim(consumer.Ack{Name: "none", Claim: 1})}
	for _, rule := range many {
		mixed = append(mixed, NewRetention(rule))
	}
	require.ErrorIs(t, r.apply(h.publish(operationsOf(nodeA, 1, number, 1, mixed...))).Err, ErrTooManyRules, "all versions give the same of two reasons")
	r.close()
	r.open()
	require.Equal(t, want, r.fsm.Retention())
	again := operationsOf(nodeA, 1, number, 1, NewRetention(all))
	require.ErrorIs(t, r.apply(h.publish(again)).Err, ErrTooManyRules, "a batch that is sent again gets the same answer")
	require.NoError(t, set(oncelog.RetentionRule{Topic: "sensor"}).Err)
	require.Equal(t, want[:1], r.fsm.Retention(), "a rule without a limit is removed")
}

// A trim removes the events before it, but not the events after it, even in the same log entry.
// It's applied only once.
func TestTrimsAreInTheOrderOfTheLog(t *testing.T) {
	t.Parallel()
	for _, joined := range []bool{false, true} {
		r, h := newReplica(t), &history{}
		r.apply(h.members(nodeA))
		publish := func(number uint64) Batch {
			return batchOf(nodeA, 1, number, 1, event("t", fmt.Sprint(number), "{}"))
		}
		r.apply(h.publish(publish(1)))
		r.apply(h.publish(publish(2)))
		planned, err := r.store.PlanTrims(t.Context(), 1, func(string) store.Keep { return store.Keep{From: 3} })
		require.NoError(t, err)
		require.Equal(t, []store.Trim{{Removed: store.Removed{Last: 2, Events: 2, Bytes: 64}}}, planned)
		trim := operationsOf(nodeA, 1, 3, 1, NewTrim(planned[0]))
		if joined {
			all := Join(command(trim, 0), command(publish(4), 0), command(trim, 0))
			Stamp(all, 5)
			r.apply(h.command(all))
		} else {
			r.apply(h.publish(trim))
			r.apply(h.publish(publish(4)))
			r.apply(h.publish(trim))
		}
		state, _ := r.fsm.State()
		require.Equal(t, []oncelog.TopicStats{{Topic: "t", Count: 3, LastID: 3, Retained: 1, Bytes: 32, FirstID: 3}}, state.Topics)
		r.close()
	}
}
