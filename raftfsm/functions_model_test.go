package raftfsm

import (
	"cmp"
	"fmt"
	"math/big"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// number returns the event's number in a field, or nil.
func (u *usage) number(field string) *big.Rat {
	if field == "status" {
		return big.NewRat(int64(u.status), 1)
	}
	number, _ := new(big.Rat).SetString(u.tokens)
	return number
}

// valueOf computes a function from all events of a row.
func (m *meterModel) valueOf(f oncelog.Function, events []*usage) oncelog.Value {
	events = slices.DeleteFunc(slices.Clone(events), func(u *usage) bool { return u.number(f.Field) == nil })
	if len(events) == 0 && f.Kind != oncelog.Sum {
		return oncelog.Value{Null: true}
	}
	bySize := func(a, b *usage) int { return a.number(f.Field).Cmp(b.number(f.Field)) }
	byAge := func(a, b *usage) int {
		return cmp.Or(a.at.Compare(b.at), slices.Index(m.events, a)-slices.Index(m.events, b))
	}
	result := new(big.Rat)
	for _, u := range events {
		result.Add(result, u.number(f.Field))
	}
	switch f.Kind {
	case oncelog.Min:
		result = slices.MinFunc(events, bySize).number(f.Field)
	case oncelog.Max:
		result = slices.MaxFunc(events, bySize).number(f.Field)
	case oncelog.Last:
		result = slices.MaxFunc(events, byAge).number(f.Field)
	case oncelog.Avg: // No mean of the scenario's numbers is a tie, for which Go would round differently.
		result.SetString(result.Quo(result, big.NewRat(int64(len(events)), 1)).FloatString(18))
	default:
	}
	return oncelog.Value{Text: plain(result)}
}

func (m *meterModel) requireFunctions(t *rapid.T, s *store.Store, got *meter.Meter) {
	want := m.meters[got.Number]
	var rows []string
	for key, row := range want.rows {
		var values []oncelog.Value
		for _, f := range want.Also.List() {
			values = append(values, m.valueOf(f, row.events))
		}
		rows = append(rows, want.describe(key, row, values...))
	}
	require.ElementsMatch(t, rows, meterRows(t, s, got, oncelog.MeterQuery{Also: true}))
}

// A backfill adds earlier events after later ones, and the replicas cache different rows.
func TestSeveralFunctionsAgreeWithTheModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) { drawMeterScenario(t, KindFunctions).requireAgreement(t) })
}

const pinnedFunctions = `{"name":"calls","topics":["call"],"by":["org"],"zone":"UTC","offsets":[{"from":-9300000000,"seconds":0}],` +
	`"also":{"sum":["n","absent"],"min":["n"],"max":["n","absent"],"avg":["n"],"last":["n","absent"]}}`

// As for [TestTheFormatOfMetersNeverChanges], don't update the golden file.
func TestTheFormatOfFunctionsNeverChanges(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer r.close()
	create := EncodeOperations(operationsOf(nodeA, 1, 1, 1, NewCreateMeter([]byte(pinnedFunctions))))
	require.Equal(t, KindFunctions, KindOf(create))
	require.NoError(t, r.apply(h.members(nodeA), h.command(create)).Err)
	require.True(t, r.fsm.Uses(KindFunctions))
	for i, e := range []struct {
		second  int64
		payload string
	}{
		{5, `{"org":"acme","n":1}`},
		{5, `{"org":"acme","n":"2.50"}`}, // the last, by its position
		{4, `{"org":"acme","n":-4e1}`},
		{6, `{"org":"acme","n":"a secret"}`},
		{-7, `{"org":"bolt","n":1e-40}`},
		{-8, `{"org":"bolt","n":9999999999999999999999999999999999999999}`},
		{0, `{"n":null}`},
	} {
		event := oncelog.Event{Topic: "call", EventID: fmt.Sprint(i), Timestamp: time.Unix(e.second, 0), Source: "api", Payload: []byte(e.payload)}
		b := Batch{Session: SessionID{Node: nodeA, Run: 1}, Number: uint64(i + 2), OldestOpen: 1, Events: 1}
		r.apply(h.command(EncodePublish(b, store.AppendRecord(nil, &event))))
	}
	m := r.store.Meters()[0]
	got := fmt.Sprintf("%s\nskipped %v\ncounts %x\ndigest %x\n",
		strings.Join(meterRows(t, r.store, m.Meter, oncelog.MeterQuery{Also: true}), "\n"),
		m.Status().Skipped, m.Counts.Encode(), r.store.State().Digest)
	want, err := os.ReadFile("testdata/functions.golden")
	require.NoError(t, err)
	require.Equal(t, string(want), got)
}

func TestForgettingClearsTheFunctionsWithinAnEntry(t *testing.T) {
	t.Parallel()
	r, h := newReplica(t), &history{}
	defer r.close()
	r.apply(h.members(nodeA), h.command(EncodeOperations(operationsOf(nodeA, 1, 1, 1, NewCreateMeter([]byte(pinnedFunctions))))))
	publish := func(number uint64, payload string) []byte {
		e := oncelog.Event{Topic: "call", EventID: fmt.Sprint(number), Timestamp: time.Unix(1, 0), Source: "api", Payload: []byte(payload)}
		b := Batch{Session: SessionID{Node: nodeA, Run: 1}, Number: number, OldestOpen: 1, Events: 1}
		return EncodePublish(b, store.AppendRecord(nil, &e))
	}
	forget := EncodeOperations(operationsOf(nodeA, 1, 3, 1, NewForgetRows(meter.PrefixOf(1).With("acme"))))
	entry := Join(Join(publish(2, `{"org":"acme","n":900}`), forget), publish(4, `{"org":"acme","n":2}`))
	Stamp(entry, 1)
	r.apply(h.command(entry))
	require.Equal(t, []string{"0001-01-01[acme] 1 [2 0 2 2 null 2 2 null]"},
		meterRows(t, r.store, r.store.Meters()[0].Meter, oncelog.MeterQuery{Also: true}))
}
