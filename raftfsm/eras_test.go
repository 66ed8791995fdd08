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

// As for [TestTheFormatOfMetersNeverChanges], don't update the golden file.
func TestTheFormatOfErasNeverChanges(t *testing.T) {
	t.Parallel()
	s := newExpiryScript(t)
	var got strings.Builder
	call := func(id string, second, amount int64) {
		o := s.run(s.call(id, second, amount, false)).Outcomes[0]
		fmt.Fprintf(&got, "%s at %d: id %d, reason %d\n", id, second, o.ID, o.Refusal.Reason)
	}
	operate := func(tick uint64, o Operation) {
		command := s.operation(o)
		StampTick(command, tick)
		require.NoError(t, s.run(command).Err)
		fmt.Fprintf(&got, "kind %d, code %d, %x\n  eras %x\n", o.Kind(), o.Code, o.Argument, s.store.Eras()[0].AppendTo(nil))
	}
	call("stored", 400, 1)
	call("refused", 401, 11)
	operate(1, NewRetention(oncelog.RetentionRule{Topic: "c*", MaxAge: time.Second, KeepKeys: time.Minute}))
	operate(2, newEraChange(era.Change{Action: era.End, Keep: time.Minute}))
	call("later", 500, 1)
	tally, err := s.store.SurveyFirstEra(t.Context(), 0)
	require.NoError(t, err)
	operate(3, newEraChange(era.Change{Action: era.Survey, Keep: time.Minute, Tally: tally}))
	trims, err := s.store.PlanTrims(t.Context(), 1, func(string) store.Keep { return store.Keep{From: math.MaxUint64} })
	require.NoError(t, err)
	s.run(s.operation(NewTrim(trims[0])))
	operate(60_002, newEraChange(era.Change{Action: era.Drop, Keep: time.Minute}))
	operate(60_003, newEraChange(era.Change{Action: era.Drop, Keep: time.Minute}))
	call("stored", 400, 1)
	call("refused", 401, 1)
	call("later", 500, 1)
	call("stored", daySeconds+1, 1)

	_, digest := s.fsm.State()
	fmt.Fprintf(&got, "%s\n%+v\n", digest, s.store.Progress().StateHashes)
	want, err := os.ReadFile("testdata/eras.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), got.String())
}

func TestTheMostSpecificRuleDecidesAboutKeys(t *testing.T) {
	t.Parallel()
	all := rules{"old*": {Topic: "old*", Literal: true}, "": {MaxEvents: 1}}
	for _, topic := range []string{"l*", "logs.*", "logs.audit"} {
		all[topic] = oncelog.RetentionRule{Topic: topic}
	}
	for topic, want := range map[string]string{
		"l": "l*", "logs": "l*", "logs.": "logs.*", "logs.audit": "logs.audit", "logs.audit2": "logs.*", "older": "", "old*": "old*",
	} {
		require.Equal(t, all[want], all.find(topic), topic)
	}
}

func TestMalformedChangesOfErasAreRejected(t *testing.T) {
	t.Parallel()
	rule := NewRetention(oncelog.RetentionRule{Topic: "a", MaxEvents: 1, KeepKeys: time.Minute})
	rule.Argument = rule.Argument[:len(rule.Argument)-1]
	for _, o := range []Operation{
		rule, {Code: ChangeEra}, newEraChange(era.Change{Action: era.Drop}), newEraChange(era.Change{Action: 4, Keep: time.Minute}),
	} {
		require.Error(t, o.check())
	}
}
