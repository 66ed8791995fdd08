package raftfsm

import (
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const pinnedBalance = `{"name":"wallet","topics":["usage"],"sum":"usd","by":["org"],"zone":"UTC",` +
	`"offsets":[{"from":-9300000000,"seconds":0}],"grants":"grant","statements":true}`

// publish stores an event. Both times are seconds since 1970.
func (s *expiryScript) publish(topic, id, payload string, timestamp, processedAt int64) {
	s.batches++
	e := event(topic, id, payload)
	e.Timestamp = time.Unix(timestamp, 0)
	s.apply(s.h.command(command(batchOf(nodeA, 1, s.batches, 1, e), processedAt*int64(time.Second))))
}

// As for [TestTheFormatOfMetersNeverChanges], don't update the golden file.
func TestTheFormatOfNoticesNeverChanges(t *testing.T) {
	t.Parallel()
	s := newExpiryScript(t)
	var got strings.Builder
	s.run(s.operation(NewCreateMeter([]byte(pinnedBalance))))
	for _, o := range []Operation{
		NewSetThresholds(1, oncelog.Thresholds{Notices: "billing", Total: []string{"5"}, Percent: []string{"150"}, Of: "quota"}),
		NewSetThresholds(2, oncelog.Thresholds{Notices: "billing", Percent: []string{"80", "100"}, Balance: []string{"0", "2"}}),
	} {
		require.NoError(t, s.run(s.operation(o)).Err)
		fmt.Fprintf(&got, "kind %d, code %d, %s\n", o.Kind(), o.Code, o.Argument)
	}
	const minute = `,"expires":"1970-01-01T00:01:00Z"`
	for _, e := range []struct {
		topic, id, fields      string
		timestamp, processedAt int64
	}{
		{"call", "an expired window", `"n":9`, 1, 1},
		{"call", "exactly the total", `"n":5`, 300, 1},
		{"call", "a lower quota", `"n":1,"quota":2`, 300, 1},
		{"call", "both in the next window", `"n":6,"quota":"4"`, 600, 1},
		{"grant", "an allowance", `"usd":20` + minute, 1, 1},
		{"usage", "just short", `"usd":15.99`, 2, 2},
		{"usage", "exactly 80%", `"usd":0.01`, 2, 2},
		{"usage", "a refund", `"usd":-6`, 2, 3},
		{"usage", "all thresholds", `"usd":10`, 4, 4},
		{"grant", "an upgrade", `"usd":80` + minute, 5, 5},
		{"grant", "a downgrade", `"usd":-75` + minute, 6, 6},
		{"grant", "another upgrade", `"usd":75` + minute, 7, 7},
		{"usage", "late", `"usd":70`, 59, 60},
		{"grant", "a skipped grant", `"usd":-500` + minute, 60, 60},
		{"grant", "the first event after the expiry", `"usd":1,"expires":"never"`, 60, 61},
		{"grant", "an allowance that has already expired", `"usd":9,"expires":"1970-01-01T00:01:01Z"`, 62, 62},
		{"usage", "a debt", `"usd":3`, 63, 63},
	} {
		cause := s.store.LastID() + 1
		s.publish(e.topic, e.id, `{"org":"acme",`+e.fields+`}`, e.timestamp, e.processedAt)
		fmt.Fprintf(&got, "%d %s\n", cause, e.id)
		for r, err := range s.store.Events(t.Context(), oncelog.Query{After: cause}) {
			require.NoError(t, err)
			fmt.Fprintf(&got, "    %s at %d\n    %s\n", r.EventID, r.Timestamp.Unix(), r.Payload)
		}
	}
	_, digest := s.fsm.State()
	fmt.Fprintln(&got, digest)
	want, err := os.ReadFile("testdata/notices.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), got.String())
}

func TestANoticeYieldsToAKeyOfAClosedEraButNotToTheHorizon(t *testing.T) {
	t.Parallel()
	s := newExpiryScript(t)
	operate := func(tick uint64, o Operation) {
		command := s.operation(o)
		StampTick(command, tick)
		require.NoError(t, s.run(command).Err)
	}
	operate(1, NewRetention(oncelog.RetentionRule{Topic: "billing", MaxAge: time.Second, KeepKeys: time.Minute}))
	operate(1, NewSetThresholds(1, oncelog.Thresholds{Notices: "billing", Total: []string{"1", "2"}}))
	s.publish("billing", noticeID("rpm", &usage{topic: "call", id: "first"}), "{}", 9000, 1)
	operate(2, newEraChange(era.Change{Action: era.End, Keep: time.Minute}))
	s.run(s.call("first", 300, 1, false))
	require.EqualValues(t, 2, s.store.LastID())

	trims, err := s.store.PlanTrims(t.Context(), 1, func(string) store.Keep { return store.Keep{From: math.MaxUint64} })
	require.NoError(t, err)
	s.run(s.operation(NewTrim(trims[0])))
	operate(60_003, newEraChange(era.Change{Action: era.Drop, Keep: time.Minute}))
	require.EqualValues(t, 9000, s.store.KeyHorizon("billing").Unix())
	s.run(s.call("second", 300, 1, false))
	require.EqualValues(t, 4, s.store.LastID())

	follower := newReplica(t)
	defer follower.close()
	s.send(follower) // this verifies the keys of each era
}

func TestARestoreListsTheThresholdsThatItLeavesOut(t *testing.T) {
	t.Parallel()
	s := newExpiryScript(t)
	leftOut := s.fsm.LeftOut()
	var requests []any
	for _, o := range []Operation{
		NewSetThresholds(1, oncelog.Thresholds{Notices: "grant", Percent: []string{"80", "95"}, Of: "quota"}),
		NewSetThresholds(1, oncelog.Thresholds{}),
		NewCreateMeter([]byte(pinnedBalance)), // rejected, because the thresholds have created its topic of grants
		NewSetThresholds(2, oncelog.Thresholds{Notices: "billing", Balance: []string{"2"}}),
	} {
		command := s.operation(o)
		Stamp(command, 1)
		for _, c := range leftOut.Next(s.h.command(command)).Changes {
			requests = append(requests, c.Request)
		}
	}
	require.Equal(t, []any{
		ThresholdsRequest{Meter: "rpm", Thresholds: oncelog.Thresholds{Notices: "grant", Percent: []string{"80", "95"}, Of: "quota"}},
		ThresholdsRequest{Meter: "rpm"},
	}, requests)
}

func TestARestoreListsTheNewRulesThatItLeavesOut(t *testing.T) {
	t.Parallel()
	w := newWallet(t, pinnedBalance)
	w.operate(1, NewSetThresholds(1, walletThresholds))
	leftOut := w.fsm.LeftOut()
	w.operate(2, NewSetNewRules(1, walletThresholds))
	changes := leftOut.Next(w.logs[len(w.logs)-1]).Changes
	require.Len(t, changes, 1)
	require.Contains(t, changes[0].Text, "with the new rules")
	require.Equal(t, ThresholdsRequest{Meter: "wallet", Thresholds: walletThresholds, NewRules: true}, changes[0].Request)
}
