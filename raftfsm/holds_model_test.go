package raftfsm

import (
	"fmt"
	"maps"
	"math/big"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// modelHold is a hold in the simplest possible form. The model keeps no sums: it adds up the holds each
// time.
type modelHold struct {
	holder   string
	deadline uint64
	shares   map[modelShare]*big.Rat
}

type modelShare struct {
	meter uint32
	row   modelKey
}

// holdRequest places a hold, or releases one if its ttl is 0.
type holdRequest struct {
	*usage
	holder string
	ttl    uint32
}

func (m *meterModel) held(number uint32, row modelKey) *big.Rat {
	sum := new(big.Rat)
	for _, h := range m.holds {
		if amount := h.shares[modelShare{number, row}]; amount != nil {
			sum.Add(sum, amount)
		}
	}
	return sum
}

// end ends a hold if it's open, and counts that.
func (m *meterModel) end(key oncelog.Key, count *uint64) {
	if m.holds[key] != nil {
		delete(m.holds, key)
		*count++
	}
}

// drop drops what is held in the rows that gone selects.
func (m *meterModel) drop(gone func(modelShare) bool) {
	for _, h := range m.holds {
		for share := range h.shares {
			if gone(share) {
				h.shares[share] = new(big.Rat)
			}
		}
	}
}

func (m *meterModel) decideHold(r holdRequest) (o store.Outcome) {
	key := oncelog.Key{Topic: r.topic, EventID: r.id}
	if _, known := m.first[key]; known {
		return m.decide(r.usage)
	}
	if r.ttl > 0 {
		o = m.place(key, r)
		o.Totals = m.totals(r.usage)
	} else if h := m.holds[key]; h != nil && h.holder == r.holder {
		m.end(key, &m.counts.Released)
	}
	return o
}

func (m *meterModel) place(key oncelog.Key, r holdRequest) store.Outcome {
	refused := func(reason meter.Reason, number uint32) store.Outcome {
		return store.Outcome{Refusal: store.Refusal{Reason: reason, Meter: number}}
	}
	next := &modelHold{holder: r.holder, deadline: m.now + uint64(r.ttl), shares: map[modelShare]*big.Rat{}}
	var shares []modelShare
	for _, limit := range r.limits {
		row, amount, ok := m.measured(limit.meter, r.usage)
		if !ok || amount.Sign() < 0 {
			return refused(meter.NotHoldable, limit.meter)
		}
		shares = append(shares, modelShare{limit.meter, row})
		next.shares[modelShare{limit.meter, row}] = amount
	}
	old := m.holds[key]
	switch {
	case old == nil:
		old = &modelHold{}
	case old.holder != r.holder:
		left := old.deadline - m.now
		return store.Outcome{ID: left, HeldMillis: uint32(left), Refusal: store.Refusal{Reason: meter.OtherHolder}}
	case len(shares) > len(old.shares):
		return refused(meter.OtherRows, 0)
	}
	for share := range old.shares {
		if m.meters[share.meter] != nil && next.shares[share] == nil {
			return refused(meter.OtherRows, 0)
		}
	}
	for i, share := range shares {
		had := old.shares[share]
		if had == nil {
			had = new(big.Rat)
		}
		if m.meters[share.meter].hasExpired(share.row) && next.shares[share].Cmp(had) > 0 {
			return refused(meter.Expired, share.meter)
		}
		if !m.fits(r.limits[i], share.row, new(big.Rat).Sub(next.shares[share], had), r.at) {
			m.counts.Refused++
			return refused(meter.NoRoom, share.meter)
		}
		if had.Cmp(next.shares[share]) > 0 {
			next.shares[share] = had
		}
	}
	if m.holds[key] == nil {
		m.counts.Granted++
	}
	next.deadline, m.holds[key] = max(old.deadline, next.deadline), next
	return store.Outcome{}
}

// drawHold draws a new hold, or changes an earlier one a little, as a repetition or a rival would.
func (s *meterScenario) drawHold() holdRequest {
	t := s.t
	r := holdRequest{usage: s.drawUsage(), holder: "one", ttl: rapid.SampledFrom([]uint32{1000, 3000, 9000}).Draw(t, "ttl")}
	if rapid.IntRange(0, 5).Draw(t, "measurable") > 0 {
		r.topic, r.status, r.customer = "usage", 200, rapid.SampledFrom([]string{"acme", "bolt"}).Draw(t, "customer")
	}
	numbers := rapid.SliceOfNDistinct(rapid.Custom(func(*rapid.T) uint32 { return s.drawLiveMeter() }), 1, 2, rapid.ID)
	for _, number := range numbers.Draw(t, "meters") {
		r.limits = append(r.limits, usageLimit{number, rapid.SampledFrom([]string{"0", "5", "10.5", "30", "9e39"}).Draw(t, "most")})
	}
	if len(s.requests) == 0 || rapid.IntRange(0, 2).Draw(t, "new") == 0 {
		return r
	}
	again := rapid.SampledFrom(s.requests[max(0, len(s.requests)-6):]).Draw(t, "earlier")
	again.usage, again.ttl = new(*again.usage), r.ttl
	switch rapid.SampledFrom([]string{"", "tokens", "tokens", "holder", "meters", "row"}).Draw(t, "change") {
	case "tokens":
		again.tokens = r.tokens
	case "holder":
		again.holder = "two"
	case "meters":
		again.limits = r.limits
	case "row":
		again.customer, again.at = r.customer, r.at
	}
	return again
}

// drawLiveMeter mostly draws a meter that exists.
func (s *meterScenario) drawLiveMeter() uint32 {
	live := slices.Sorted(maps.Keys(s.model.meters))
	return rapid.SampledFrom(slices.Concat(live, live, live, []uint32{s.drawMeter()})).Draw(s.t, "live")
}

func (s *meterScenario) hold() {
	b := s.batch()
	var requests []holdRequest
	var records []byte
	for range rapid.IntRange(1, 5).Draw(s.t, "holds") {
		r := s.drawHold()
		if s.requests = append(s.requests, r); rapid.IntRange(0, 6).Draw(s.t, "release") == 0 {
			r.usage, r.ttl = &usage{topic: r.topic, id: r.id, at: r.at}, 0
		}
		e := r.event()
		requests, records = append(requests, r), store.AppendRecord(records, &e)
		b.Events, b.Limits, b.Holds = b.Events+1, b.Limits.Append(r.encodedLimits()), b.Holds.Append(meter.HolderOf(r.holder), r.ttl)
	}
	s.again = func() {
		var outcomes []store.Outcome
		for _, r := range requests {
			outcomes = append(outcomes, s.model.decideHold(r))
		}
		s.add(EncodePublish(b, records), BatchResult{Outcomes: outcomes})
	}
	s.again()
}

// passTime adds an entry with a later time. Any kind of command with that time makes holds expire.
func (s *meterScenario) passTime() {
	s.plan()
	if rapid.IntRange(0, 3).Draw(s.t, "checkpoint") == 0 {
		s.operate(NewTimeCheckpoint(s.model.now+1e6, 0), BatchResult{}) // not all nodes keep this time
		return
	}
	s.model.now += rapid.SampledFrom([]uint64{1, 999, 1000, 2000}).Draw(s.t, "passed")
	for key, h := range s.model.holds {
		if h.deadline < s.model.now {
			s.model.end(key, &s.model.counts.Expired)
		}
	}
	if s.nextTick = s.model.now; rapid.Bool().Draw(s.t, "expire") {
		s.operate(NewExpireHolds(), BatchResult{})
	} else {
		s.operate(NewRemoveMeter(s.model.last+1), BatchResult{Err: ErrUnknownMeter})
	}
}

// requireHolds checks the counts of holds, and what a read shows as held in each row.
func (m *meterModel) requireHolds(t *rapid.T, s *store.Store) {
	require.Equal(t, m.counts, s.Holds().HoldCounts)
	require.Len(t, m.holds, int(m.counts.Open()))
	for _, got := range s.Meters() {
		each, zero := m.meters[got.Number], new(modelRow)
		line := func(key modelKey, row *modelRow) string {
			return each.describe(key, row, oncelog.Value{Text: plain(m.held(got.Number, key))})
		}
		var want []string
		for key, row := range each.rows {
			want = append(want, line(key, row))
		}
		require.ElementsMatch(t, want, meterRows(t, s, got.Meter, oncelog.MeterQuery{Held: true}))
		for _, h := range m.holds {
			for share := range h.shares {
				if share.meter == got.Number && each.rows[share.row] == nil && h.shares[share].Sign() > 0 && !each.hasExpired(share.row) {
					where := []string{"customer=" + share.row.customer, "topic=" + share.row.topic}[:len(got.By)]
					q := oncelog.MeterQuery{Held: true, Empty: true, Where: where}
					require.Contains(t, meterRows(t, s, got.Meter, q), line(share.row, zero), "a row with only holds")
				}
			}
		}
	}
}

// This is TestMetersAgreeWithTheModelAndTheScan with holds, their repetitions, releases and settlements,
// and with time that passes.
func TestHoldsAgreeWithTheModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	seen := make(map[string]bool)
	run := func(t *rapid.T) {
		s := drawMeterScenario(t, KindHolds)
		s.requireAgreement(t)
		counts := s.model.counts
		for what, n := range map[string]uint64{"settled": counts.Settled, "released": counts.Released, "expired": counts.Expired} {
			seen[what] = seen[what] || n > 0
		}
		for _, results := range s.results[1:] {
			for _, result := range results.([]BatchResult) {
				for _, o := range result.Outcomes {
					seen[fmt.Sprint("reason ", o.Refusal.Reason)] = true
				}
			}
		}
	}
	missing := []string{"settled", "released", "expired", "reason 1", "reason 3", "reason 4", "reason 5", "reason 6"}
	// With few cases, one round may not reach everything.
	for round := 0; round < 20 && len(missing) > 0; round++ {
		rapid.Check(t, run)
		missing = slices.DeleteFunc(missing, func(what string) bool { return seen[what] })
	}
	require.Empty(t, missing, "no scenario had these")
}
