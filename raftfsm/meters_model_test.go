package raftfsm

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// usage is an event of the model. The model reads these fields, and never the JSON.
type usage struct {
	topic, id, customer, tokens string
	status                      int
	at                          time.Time
	limits                      []usageLimit
	// starts and expires are for grants.
	starts, expires string
	// quota is for percentages. notice is the payload if the event is a notice.
	quota, notice string
}

type usageLimit struct {
	meter uint32
	most  string
}

var overlong = strings.Repeat("x", oncelog.MaxGroupBytes+1)

func (u *usage) event() oncelog.Event {
	if u.notice != "" {
		return oncelog.Event{Topic: u.topic, EventID: u.id, Timestamp: u.at, Source: "oncelog", Payload: []byte(u.notice)}
	}
	payload := map[string]any{"status": u.status}
	for field, text := range map[string]string{"customer": u.customer, "starts": u.starts, "expires": u.expires, "quota": u.quota} {
		if text != "" {
			payload[field] = text
		}
	}
	if _, isNumber := new(big.Rat).SetString(u.tokens); isNumber {
		payload["tokens"] = json.Number(u.tokens)
	} else if u.tokens != "" {
		payload["tokens"] = u.tokens
	}
	text, _ := json.Marshal(payload)
	return oncelog.Event{Topic: u.topic, EventID: u.id, Timestamp: u.at, Source: "test", Payload: text}
}

func (u *usage) encodedLimits() (limits []meter.Limit) {
	for _, limit := range u.limits {
		most, _ := eval.ParseAmount([]byte(limit.most))
		limits = append(limits, meter.Limit{Meter: limit.meter, Most: most})
	}
	return limits
}

// modelMeters are the definitions that a scenario draws from, each with its encoding.
var modelMeters = sync.OnceValue(func() map[string]*meter.Meter {
	all, tokens := map[string]*meter.Meter{}, []string{"tokens"}
	for key, m := range map[string]oncelog.Meter{
		"month":  {Name: "a", Topics: []string{"usage"}, Sum: "tokens", By: []string{"customer"}, Window: "month", Zone: "Europe/Berlin"},
		"credit": {Name: "b", Topics: []string{"usage*"}, Sum: "tokens", By: []string{"customer"}},
		"calls":  {Name: "c", Topics: []string{"*"}, Where: []string{"status<400"}, By: []string{"customer", "topic"}, Window: "day"},
		"all":    {Name: "a", Topics: []string{"other", "usage"}, Sum: "tokens"},
		"wallet": {Name: "w", Topics: []string{"usage*"}, Where: []string{"status<400"}, Sum: "tokens", By: []string{"customer"}, Grants: "grant"},
		"rival":  {Name: "r", Topics: []string{"usage"}, Sum: "tokens", By: []string{"customer"}, Grants: "grant"},
		"late":   {Name: "l", Topics: []string{"usage"}, Sum: "tokens", By: []string{"customer"}, Grants: "other"},
		"several": {
			Name: "s", Topics: []string{"usage*"}, Sum: "tokens", By: []string{"customer"}, Window: "month", Zone: "Europe/Berlin",
			Also: oncelog.MeterFunctions{Sum: []string{"status"}, Min: tokens, Max: tokens, Avg: tokens, Last: []string{"tokens", "status"}},
		},
		"expiring": {Name: "e", Topics: []string{"usage*"}, Sum: "tokens", By: []string{"customer"}, Window: "day", Zone: "Europe/Berlin", Keep: "1h"},
		"account":  {Name: "w", Topics: []string{"usage*"}, Sum: "tokens", By: []string{"customer"}, Grants: "grant"},
		"notices":  {Name: "n", Topics: []string{"billing"}, By: []string{"customer"}},
		"counting": {Name: "c", Topics: []string{"*"}, By: []string{"customer"}, Also: oncelog.MeterFunctions{Sum: tokens, Last: tokens}},
	} {
		definition, err := meter.Define(&m)
		if key == "account" {
			definition, err = meter.DefineWithStatements(&m)
		}
		if err == nil {
			all[key], err = meter.Decode(0, definition)
		}
		if err != nil {
			panic(err)
		}
	}
	return all
})

// modelMeter is a meter in the simplest possible form.
type modelMeter struct {
	*meter.Meter
	earlier, cursor          uint64
	refused, removed, erased uint64
	skipped                  map[string]uint64
	rows                     map[modelKey]*modelRow
	// lostRows means that the meter needn't equal the scan anymore.
	lostRows bool
	// horizon is the oldest window that is kept, or "".
	keep    time.Duration
	horizon string

	thresholds oncelog.Thresholds
}

type modelKey struct{ window, customer, topic string }

type modelRow struct {
	count   uint64
	total   big.Rat
	balance modelBalance
	events  []*usage
	// lapsedThrough is the last expiry that an event of the group has seen.
	lapsedThrough string
}

// measure returns an event's row and amount. ok is false if the meter doesn't take the event.
func (m *modelMeter) measure(u *usage) (key modelKey, amount *big.Rat, ok bool) {
	zone, _ := time.LoadLocation(m.Zone)
	key.window = map[string]string{"month": u.at.In(zone).Format("2006-01") + "-01", "day": u.at.In(zone).Format(time.DateOnly)}[m.Window]
	if len(m.By) > 0 {
		key.customer = u.customer
	}
	if len(m.By) > 1 {
		key.topic = u.topic
	}
	if amount = big.NewRat(1, 1); m.Sum != "" {
		amount, _ = new(big.Rat).SetString(u.tokens)
	}
	return key, amount, m.Topics.Match(u.topic) && (m.Where == nil || u.status < 400)
}

func (m *modelMeter) count(u *usage) {
	key, amount, ok := m.measure(u)
	switch {
	case u.topic == m.Grants:
		m.grant(u)
		return
	case !ok:
		return
	case m.hasExpired(key):
		m.skipped[oncelog.SkippedLate]++
		return
	case key.customer == overlong:
		m.skipped["customer"]++
		m.lostRows = true
		return
	case m.rows[key] == nil:
		m.rows[key] = new(modelRow)
	}
	m.rows[key].count++
	m.rows[key].events = append(m.rows[key].events, u)
	if m.Sum == "" && m.HasAlso() && u.number("tokens") == nil {
		m.skipped["tokens"]++
	}
	if amount == nil {
		m.skipped["tokens"]++
	} else {
		m.rows[key].total.Add(&m.rows[key].total, amount)
		m.rows[key].balance.use(amount, u.at)
		if m.Statements {
			m.rows[key].balance.charge(u)
		}
	}
}

func (m *modelMeter) total(key modelKey) *big.Rat {
	if m.rows[key] == nil {
		return new(big.Rat)
	}
	return &m.rows[key].total
}

func plain(r *big.Rat) string {
	return strings.TrimSuffix(strings.TrimRight(r.FloatString(40), "0"), ".")
}

// meterModel is a log with meters.
type meterModel struct {
	events []*usage
	// first has the first outcome of each key.
	first           map[oncelog.Key]store.Outcome
	removed, erased map[uint64]bool
	meters          map[uint32]*modelMeter
	last            uint32
	// now is the log's own time.
	now    uint64
	holds  map[oncelog.Key]*modelHold
	counts meter.HoldCounts
	// processedAt is the time of the last entry. notices has those of the current batch, and seen describes all so far.
	processedAt time.Time
	notices     []*usage
	seen        []string
}

func (m *meterModel) decide(u *usage) store.Outcome {
	key := oncelog.Key{Topic: u.topic, EventID: u.id}
	o, known := m.first[key]
	switch {
	case known && !o.IsRefused():
		o.Duplicate = true
		o.Erased = m.erased[o.ID]
		o.Conflict = !o.Erased && string(m.events[o.ID-1].event().Payload) != string(u.event().Payload)
	case !known:
		settles := m.holds[key] != nil
		m.end(key, &m.counts.Settled)
		if o.Refusal = m.refusal(u, settles); !o.IsRefused() {
			m.events = append(m.events, u)
			o.ID = uint64(len(m.events))
			for _, number := range slices.Sorted(maps.Keys(m.meters)) {
				m.countAndWatch(m.meters[number], u)
			}
		}
		m.first[key] = o
	}
	o.Totals = m.totals(u)
	return o
}

func (m *meterModel) refusal(u *usage, settles bool) store.Refusal {
	for _, limit := range u.limits {
		key, amount, ok := m.measured(limit.meter, u)
		if !ok {
			return store.Refusal{Reason: meter.Unmeasured, Meter: limit.meter}
		}
		switch each := m.meters[limit.meter]; {
		case each.hasExpired(key) && (settles || amount.Sign() <= 0):
		case each.hasExpired(key):
			each.refused++
			return store.Refusal{Reason: meter.Expired, Meter: limit.meter}
		case !m.fits(limit, key, amount, u.at):
			each.refused++
			return store.Refusal{Reason: meter.OverLimit, Meter: limit.meter}
		}
	}
	return store.Refusal{}
}

// measured returns an event's row and amount. ok is false unless the meter can apply a limit to it.
func (m *meterModel) measured(number uint32, u *usage) (key modelKey, amount *big.Rat, ok bool) {
	each := m.meters[number]
	if each == nil || each.cursor < each.earlier {
		return key, nil, false
	}
	key, amount, ok = each.measure(u)
	return key, amount, ok && amount != nil && (len(each.By) == 0 || key.customer != "" && key.customer != overlong)
}

func (m *meterModel) fits(limit usageLimit, key modelKey, amount *big.Rat, at time.Time) bool {
	if each := m.meters[limit.meter]; each.IsBalance() {
		return amount.Sign() <= 0 || new(big.Rat).Add(amount, m.held(limit.meter, key)).Cmp(each.room(key, limit.most, at)) <= 0
	}
	most, _ := new(big.Rat).SetString(limit.most)
	used := new(big.Rat).Add(m.meters[limit.meter].total(key), m.held(limit.meter, key))
	return amount.Sign() <= 0 || used.Add(used, amount).Cmp(most) <= 0
}

func (m *meterModel) totals(u *usage) string {
	totals := make([]string, len(u.limits))
	for i, limit := range u.limits {
		if each := m.meters[limit.meter]; each != nil {
			if key, _, ok := each.measure(u); ok && key.customer != overlong && !each.hasExpired(key) {
				totals[i] = plain(each.total(key))
				if held := m.held(limit.meter, key); each.IsBalance() {
					totals[i] += " " + plain(held.Sub(each.room(key, limit.most, u.at), held)) + " " + plain(each.room(key, "0", u.at))
				} else if held.Sign() > 0 {
					totals[i] += " " + plain(held)
				}
			}
		}
	}
	return strings.Join(totals, ",")
}

func (m *meterModel) backfill(step store.Backfill) {
	each := m.meters[step.Meter]
	if each == nil || step.After != each.cursor || step.Through > each.earlier {
		return
	}
	for ; each.cursor < step.Through; each.cursor++ {
		switch id, u := each.cursor+1, m.events[each.cursor]; {
		case !each.Topics.Match(u.topic):
		case m.removed[id]:
			each.removed++
		case m.erased[id]:
			each.erased++
		case !each.hasExpired(each.rowOf(u)):
			each.count(u)
		}
	}
}

// meterScenario draws a log. planner applies it on the way, to plan trims and erasures like a leader.
type meterScenario struct {
	scenario
	t       *rapid.T
	h       *history
	model   meterModel
	planner *replica
	planned int
	batches uint64
	// again repeats the last batch of events or holds.
	again func()
	// requests has the holds that were asked for.
	requests []holdRequest
	// tick is the time in the last entry, and nextTick that in the next one. Most entries carry an
	// earlier time than the log has reached, which must not set it back.
	tick, nextTick uint64
	// created means that the last entry creates a meter.
	created bool
	// kind is the latest kind of command that the scenario uses.
	kind Kind
}

func (s *meterScenario) add(command []byte, result BatchResult) {
	last := len(s.logs) - 1
	if results, ok := s.results[last].([]BatchResult); ok && last >= s.planned && rapid.Bool().Draw(s.t, "join") {
		s.logs[last].Data = Join(s.logs[last].Data, command)
		s.results[last] = append(results, result)
	} else {
		s.logs, s.results, s.created = append(s.logs, s.h.command(command)), append(s.results, []BatchResult{result}), false
		s.tick, s.nextTick = s.nextTick, 0
	}
	entry := s.logs[len(s.logs)-1].Data
	if HasTick(entry) {
		StampTick(entry, s.tick)
	}
	Stamp(entry, s.model.processedAt.UnixNano())
}

func (s *meterScenario) batch() Batch {
	s.batches++
	return Batch{Session: SessionID{Node: nodeA, Run: 1}, Number: s.batches, OldestOpen: 1}
}

func (s *meterScenario) operate(o Operation, result BatchResult) {
	b := s.batch()
	b.Operations = []Operation{o}
	s.add(EncodeOperations(b), result)
}

// plan applies the log so far, and ends its last entry.
func (s *meterScenario) plan() *store.Store {
	if s.planned < len(s.logs) {
		s.planner.apply(s.logs[s.planned:]...)
	}
	s.planned = len(s.logs)
	return s.planner.store
}

var (
	genCustomer = rapid.SampledFrom([]string{"acme", "acme", "acme", "bolt", "bolt", "", overlong})
	genTokens   = rapid.SampledFrom([]string{
		"1", "2", "5", "5", "0.5", "0", "-3", "", "many", "1e-30", strings.Repeat("9", 40), "-" + strings.Repeat("9", 40),
	})
	// It's midnight in Berlin at the second of these times, and in UTC at the third.
	genTime = rapid.SampledFrom([]time.Time{
		time.Date(2026, 3, 31, 21, 59, 59, 0, time.UTC), time.Date(2026, 3, 31, 22, 0, 0, 0, time.UTC), time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC),
	})
)

func (s *meterScenario) drawMeter() uint32 {
	return rapid.Uint32Range(1, s.model.last+1).Draw(s.t, "meter")
}

func (s *meterScenario) drawUsage() *usage {
	t := s.t
	return &usage{
		topic: rapid.SampledFrom([]string{"usage", "usage", "usage.eu", "other"}).Draw(t, "topic"),
		id:    fmt.Sprint(rapid.IntRange(0, 60).Draw(t, "id")), customer: genCustomer.Draw(t, "customer"),
		tokens: genTokens.Draw(t, "tokens"), status: rapid.SampledFrom([]int{200, 200, 500}).Draw(t, "status"), at: genTime.Draw(t, "at"),
	}
}

func (s *meterScenario) publish() {
	t, b := s.t, s.batch()
	var events []*usage
	var outcomes []store.Outcome
	var records []byte
	limited := s.model.last > 0 && rapid.IntRange(0, 2).Draw(t, "limited") > 0
	for range rapid.IntRange(1, 8).Draw(t, "events") {
		u := s.drawUsage()
		if s.kind >= KindBalances {
			s.asGrant(u)
		}
		if s.kind >= KindThresholds {
			u.quota = rapid.SampledFrom([]string{"10", "3", "", "0", "-5", "1e39"}).Draw(t, "quota")
		}
		if len(s.requests) > 0 && rapid.IntRange(0, 3).Draw(t, "settlement") == 0 {
			held := rapid.SampledFrom(s.requests).Draw(t, "held")
			u.topic, u.id, u.customer, u.at = held.topic, held.id, held.customer, held.at
		}
		if limited {
			for range rapid.IntRange(0, 2).Draw(t, "limits") {
				limit := usageLimit{s.drawMeter(), rapid.SampledFrom([]string{"0", "2", "5", "10.5", "-1", "1e39"}).Draw(t, "most")}
				u.limits = append(u.limits, limit)
			}
			b.Limits = b.Limits.Append(u.encodedLimits())
		}
		e := u.event()
		events, records, outcomes = append(events, u), store.AppendRecord(records, &e), append(outcomes, s.model.decide(u))
	}
	s.model.storeNotices()
	b.Events = len(events)
	s.add(EncodePublish(b, records), BatchResult{Outcomes: outcomes})
	s.again = func() {
		recalled := slices.Clone(outcomes)
		for i, u := range events {
			o := &recalled[i]
			o.Erased = o.Duplicate && s.model.erased[o.ID]
			o.Totals, o.Conflict = s.model.totals(u), o.Conflict && !o.Erased
		}
		s.add(EncodePublish(b, records), BatchResult{Outcomes: recalled})
	}
}

func (s *meterScenario) create() {
	isTooNew := func(name string) bool {
		m := modelMeters()[name]
		if name == "account" || name == "notices" {
			return s.kind < KindThresholds
		}
		return m.IsBalance() && s.kind < KindBalances || !m.IsClassic() && s.kind < KindFunctions
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(modelMeters())), isTooNew)
	s.createMeter(modelMeters()[rapid.SampledFrom(names).Draw(s.t, "definition")])
}

func (s *meterScenario) createMeter(m *meter.Meter) {
	for _, other := range s.model.meters {
		if other.Meter == m {
			s.operate(NewCreateMeter(m.Definition), BatchResult{Outcomes: stored(0)})
			return
		} else if other.Name == m.Name {
			s.operate(NewCreateMeter(m.Definition), BatchResult{Err: ErrMeterFixed})
			return
		}
	}
	if err := s.model.rejectionOf(m); err != nil {
		s.operate(NewCreateMeter(m.Definition), BatchResult{Err: err})
		return
	}
	each := &modelMeter{Meter: m, earlier: uint64(len(s.model.events)), skipped: map[string]uint64{}, rows: map[modelKey]*modelRow{}}
	if m.IsBalance() || !slices.ContainsFunc(s.model.events, func(u *usage) bool { return m.Topics.Match(u.topic) }) {
		each.cursor = each.earlier
	}
	each.keep = m.FirstRetention.Keep
	s.model.last++
	s.model.meters[s.model.last] = each
	s.operate(NewCreateMeter(m.Definition), BatchResult{Outcomes: stored(1)})
	s.created = true
}

// backfill draws a step, which may be one that another leader has planned.
func (s *meterScenario) backfill(number uint32, isWhole bool) {
	each := s.model.meters[number]
	if each == nil || each.cursor == each.earlier {
		return
	}
	if s.created {
		s.plan() // a leader only plans for a meter that it has applied
	}
	step := store.Backfill{Meter: number, After: each.cursor, Through: each.earlier}
	if !isWhole {
		step.After = rapid.SampledFrom([]uint64{each.cursor, each.cursor, each.cursor, 0}).Draw(s.t, "after")
		step.Through = rapid.Uint64Range(step.After+1, each.earlier).Draw(s.t, "through")
	}
	s.model.backfill(step)
	s.operate(NewBackfillMeter(step), BatchResult{})
}

func (s *meterScenario) deleteRows(all bool) {
	number, customer := s.drawMeter(), genCustomer.Draw(s.t, "forgotten")
	o, each := NewForgetRows(meter.PrefixOf(number).With(customer)), s.model.meters[number]
	if all {
		o = NewRemoveMeter(number)
		delete(s.model.meters, number)
	}
	if each == nil {
		s.operate(o, BatchResult{Err: ErrUnknownMeter})
		return
	}
	each.lostRows = true
	s.model.drop(func(h modelShare) bool {
		return h.meter == number && (all || h.row.customer == customer && customer != "")
	})
	maps.DeleteFunc(each.rows, func(key modelKey, _ *modelRow) bool { return key.customer == customer && customer != "" })
	s.operate(o, BatchResult{})
}

func (s *meterScenario) trim() {
	keep := store.Keep{Events: rapid.Uint64Range(1, 4).Draw(s.t, "keep")}
	trims, err := s.plan().PlanTrims(context.Background(), 1, func(string) store.Keep { return keep })
	require.NoError(s.t, err)
	for _, cut := range trims {
		for i, u := range s.model.events[:cut.Last] {
			if u.topic == s.model.events[cut.Last-1].topic {
				s.model.removed[uint64(i+1)] = true
			}
		}
		s.operate(NewTrim(cut), BatchResult{})
	}
}

func (s *meterScenario) erase() {
	if len(s.model.events) == 0 {
		return
	}
	id, count := rapid.Uint64Range(1, uint64(len(s.model.events))).Draw(s.t, "erased"), uint64(0)
	events, err := s.plan().PlanErasure(context.Background(), []uint64{id})
	require.NoError(s.t, err)
	if !s.model.removed[id] && !s.model.erased[id] {
		s.model.erased[id], count = true, 1
	}
	s.operate(NewErasure(ErasurePlan{Events: events}), BatchResult{Outcomes: stored(count)})
}

// drawMeterScenario draws a log with the actions of a kind of command, and with more of them.
func drawMeterScenario(t *rapid.T, kind Kind, more ...func(*meterScenario)) *meterScenario {
	s := &meterScenario{t: t, kind: kind, h: &history{index: firstIndex - 1}, planner: newReplica(t), again: func() {}, model: meterModel{
		first: map[oncelog.Key]store.Outcome{}, removed: map[uint64]bool{}, erased: map[uint64]bool{}, meters: map[uint32]*modelMeter{},
		holds: map[oncelog.Key]*modelHold{},
	}}
	defer s.planner.close()
	s.model.processedAt, _ = time.Parse(time.RFC3339, modelProcessedAt)
	s.hashes, s.logs, s.results = knownHashes{}, []*raft.Log{s.h.members(nodeA)}, []any{nil}
	actions := []func(){
		s.publish, s.publish, s.publish, s.publish, s.publish, s.publish, s.create, s.create, func() { s.again() },
		func() { s.backfill(s.drawMeter(), false) }, func() { s.backfill(s.drawMeter(), true) },
	}
	switch {
	case kind == KindThresholds:
		actions = append(actions, s.startWatching()...)
	case kind == KindFunctions:
		actions = append(actions, func() { s.createMeter(modelMeters()["several"]) }, func() { s.createMeter(modelMeters()["counting"]) })
	case kind >= KindBalances:
		s.createMeter(modelMeters()["wallet"])
		actions = append(actions, s.publish, s.publish, s.publish, s.publish)
		if rapid.IntRange(0, 3).Draw(t, "full") == 3 {
			actions = append(actions, s.fillGroup)
		}
	}
	if kind >= KindHolds {
		s.create()
		actions = append([]func(){s.hold, s.hold, s.hold, s.hold, s.passTime, s.passTime}, actions[3:]...)
	}
	if rapid.Bool().Draw(t, "removals") {
		actions = append(actions, s.trim, s.erase, func() { s.deleteRows(false) }, func() { s.deleteRows(false) }, func() { s.deleteRows(true) })
	}
	for _, action := range more {
		actions = append(actions, func() { action(s) })
	}
	for range rapid.IntRange(10, 50).Draw(t, "actions") {
		rapid.SampledFrom(actions).Draw(t, "action")()
	}
	for _, number := range slices.Sorted(maps.Keys(s.model.meters)) {
		s.backfill(number, true)
		s.removeExpired(number)
	}
	return s
}

// meterRows returns the selected rows of a meter in the order of a response.
func meterRows(t require.TestingT, s *store.Store, m *meter.Meter, q oncelog.MeterQuery) []string {
	selection, err := m.Plan.Select(&q)
	require.NoError(t, err)
	i := slices.IndexFunc(s.Meters(), func(state meter.State) bool { return state.Number == m.Number })
	_, err = selection.StartAt(s.Meters()[i].Retention.Oldest())
	require.NoError(t, err)
	result, err := selection.NewResult(q.Top)
	require.NoError(t, err)
	fold := result.NewFold()
	var addHeld store.HeldVisitor
	if q.Held {
		addHeld = func(window int64, group eval.Group, held eval.Amount) error {
			fold.AddHeld(window, group, held)
			return nil
		}
	}
	_, _, err = s.ReadRowsAndHolds(context.Background(), m, &selection, func(window int64, group eval.Group, row meter.Row) error {
		fold.AddRowWithCells(window, group, row.Count, row.Total, row.Also)
		return nil
	}, addHeld)
	require.NoError(t, err)
	return finishRows(result, fold)
}

func finishRows(result *eval.Result, fold *eval.Fold) (rows []string) {
	result.Merge(fold)
	result.Finish()
	for row := range result.Rows() {
		rows = append(rows, fmt.Sprint(row.Window.Format(time.DateOnly), row.By, row.Count, row.Values))
	}
	return rows
}

func scannedRows(t require.TestingT, s *store.Store, m *meter.Meter) []string {
	result, err := eval.NewResult(m.Aggregation())
	require.NoError(t, err)
	fold := result.NewFold()
	for r, err := range s.Events(context.Background(), oncelog.Query{Allowed: m.Topics}) {
		require.NoError(t, err)
		fold.Add(&eval.Event{ID: r.ID, Timestamp: r.Timestamp.UnixNano(), Topic: []byte(r.Topic), Payload: r.Payload})
	}
	return finishRows(result, fold)
}

// want returns the model's rows of a customer, or of all for "", in any order.
func (m *modelMeter) want(customer string) (rows []string) {
	if len(m.By) == 0 && len(m.rows) == 0 {
		m.rows[modelKey{}] = new(modelRow)
	}
	for key, row := range m.rows {
		if customer == "" || key.customer == customer {
			rows = append(rows, m.describe(key, row))
		}
	}
	return rows
}

// describe returns a row as finishRows does, with more values after its sum.
func (m *modelMeter) describe(key modelKey, row *modelRow, more ...oncelog.Value) string {
	by := []oncelog.Value{{Text: key.customer, Null: key.customer == ""}, {Text: key.topic}}[:len(m.By)]
	values := []oncelog.Value{{Text: plain(&row.total)}}[:min(1, len(m.Sum))]
	return fmt.Sprint(max(key.window, "0001-01-01"), by, row.count, append(values, more...))
}

func (m *meterModel) requireMeters(t *rapid.T, s *store.Store) {
	require.Len(t, s.Meters(), len(m.meters))
	for _, got := range s.Meters() {
		want, status, skipped := m.meters[got.Number], got.Status(), map[string]uint64{}
		for _, each := range status.Skipped {
			skipped[each.Field] = each.Count
		}
		require.True(t, status.Ready)
		require.Equal(t, want.skipped, skipped)
		require.Equal(t, []uint64{want.refused, want.removed, want.erased}, []uint64{status.Refused, status.Removed, status.Erased})
		rows := meterRows(t, s, got.Meter, oncelog.MeterQuery{})
		require.ElementsMatch(t, want.want(""), rows)
		if len(got.By) > 0 {
			require.ElementsMatch(t, want.want("acme"), meterRows(t, s, got.Meter, oncelog.MeterQuery{Where: []string{"customer=acme"}}))
		}
		want.requireRetention(t, s, &got)
		if got.HasAlso() {
			m.requireFunctions(t, s, got.Meter)
		}
		if got.IsBalance() {
			want.requireBalances(t, s, got.Meter)
		} else if len(m.removed)+len(m.erased) == 0 && !want.lostRows {
			require.Equal(t, scannedRows(t, s, got.Meter), rows)
		}
	}
}

// The replicas divide the log into different transactions, and restart, crash and receive snapshots at
// different points. A snapshot is verified, so its hashes are also recomputed from the rows.
func TestMetersAgreeWithTheModelAndTheScan(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) { drawMeterScenario(t, KindMeters).requireAgreement(t) })
}

func (s *meterScenario) requireAgreement(t *rapid.T) {
	one, two := newReplica(t), newReplica(t)
	defer func() { one.close(); two.close() }()
	one = s.feed(t, one)
	two = s.feed(t, two).move()
	state, digest := one.fsm.State()
	other, same := two.fsm.State()
	require.Equal(t, state, other)
	require.Equal(t, digest, same)
	require.Equal(t, uint64(len(s.model.events)), state.Unique)
	require.Equal(t, state.Unique+state.Duplicates, state.Received)
	for _, r := range []*replica{one, two} {
		s.model.requireMeters(t, r.store)
		s.model.requireHolds(t, r.store)
		s.model.requireEvents(t, r.store)
	}
}
