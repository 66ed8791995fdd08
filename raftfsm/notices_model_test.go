package raftfsm

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// modelFigures has a row's figures by the kind of their thresholds, and what else a notice shows.
type modelFigures struct{ total, percent, balance, used, of *big.Rat }

func rat(text string) *big.Rat {
	if r, ok := new(big.Rat).SetString(text); ok {
		return r
	}
	return new(big.Rat)
}

func (m *modelMeter) figures(u *usage, now time.Time) modelFigures {
	key := m.rowOf(u)
	f := modelFigures{total: new(big.Rat).Set(m.total(key)), balance: m.room(key, "0", now), percent: rat("0"), used: rat("0"), of: rat("0")}
	if m.thresholds.Of != "" {
		f.used, f.of = f.total, rat(u.quota)
	}
	if row := m.rows[key]; row != nil {
		for _, a := range row.balance.valid(now) {
			f.used.Add(f.used, least(&a.used, &a.granted))
			f.of.Add(f.of, &a.granted)
		}
	}
	if f.of.Sign() > 0 {
		f.percent.Mul(rat("100"), f.percent.Quo(f.used, f.of))
	}
	return f
}

// lapsing returns what is left of the allowances whose expiry an event is the first to see, and the last of these expiries.
func (m *modelMeter) lapsing(u *usage, now time.Time) (left *big.Rat, through string) {
	left = rat("0")
	row := m.rows[m.rowOf(u)]
	if row == nil {
		return left, ""
	}
	through = row.lapsedThrough
	for _, a := range row.balance.allowances {
		if a.expires > row.lapsedThrough && a.expires <= min(u.at.Format(time.RFC3339), now.Format(time.RFC3339)) {
			left.Add(left, a.left())
			through = a.expires
		}
	}
	return left, through
}

// furthest returns the furthest threshold that a figure has crossed in a direction, which is 1 or -1.
func furthest(thresholds []string, before, after *big.Rat, direction int) (reached string) {
	for _, text := range thresholds {
		isCrossed := rat(text).Cmp(before) == direction && rat(text).Cmp(after) != direction
		if isCrossed && (reached == "" || rat(text).Cmp(rat(reached)) == direction) {
			reached = text
		}
	}
	return reached
}

// countAndWatch counts the newest event, and queues its notice.
func (m *meterModel) countAndWatch(each *modelMeter, u *usage) {
	before, skipped := each.figures(u, m.processedAt), each.skipped[oncelog.SkippedGrants]
	lapsed, _ := each.lapsing(u, m.processedAt)
	each.count(u)
	key, _, isUsage := each.measure(u)
	isGrant := u.topic == each.Grants && skipped == each.skipped[oncelog.SkippedGrants]
	if !isUsage && !isGrant || each.rows[key] == nil {
		return
	}
	_, each.rows[key].lapsedThrough = each.lapsing(u, m.processedAt)
	after, set := each.figures(u, m.processedAt), each.thresholds
	n := oncelog.Notice{Meter: each.Name, Cause: uint64(len(m.events)), Reached: oncelog.Reached{
		Percent: furthest(set.Percent, before.percent, after.percent, 1),
		Total:   furthest(set.Total, before.total, after.total, 1),
		Balance: furthest(set.Balance, new(big.Rat).Add(before.balance, lapsed), after.balance, -1),
	}}
	if n.Reached == (oncelog.Reached{}) || each.cursor < each.earlier {
		return
	}
	m.note("by an expiry", n.Reached.Balance != furthest(set.Balance, before.balance, after.balance, -1))
	m.note("by a grant", isGrant)
	m.note("percent", n.Reached.Percent != "")
	m.note("total", n.Reached.Total != "")
	m.note("balance", n.Reached.Balance != "")
	m.notices = append(m.notices, &usage{
		topic: set.Notices, id: noticeID(each.Name, u), customer: key.customer, at: m.processedAt, notice: each.noticeText(n, key, after),
		status: 500, // no condition of the model's meters matches a notice
	})
}

func (m *meterModel) note(what string, hasHappened bool) {
	if hasHappened {
		m.seen = append(m.seen, what)
	}
}

func noticeID(meter string, cause *usage) string {
	topic, id := sha256.Sum256([]byte(cause.topic)), sha256.Sum256([]byte(cause.id))
	return fmt.Sprintf("%s/%x%x", meter, topic[:8], id[:16])
}

func (m *modelMeter) noticeText(n oncelog.Notice, key modelKey, f modelFigures) string {
	if m.IsBalance() || f.of.Sign() > 0 {
		n.Of = plain(f.of)
	}
	if m.IsBalance() {
		n.Used, n.Balance = plain(f.used), plain(f.balance)
	} else {
		n.Total = plain(f.total)
	}
	if key.window != "" {
		zone, _ := time.LoadLocation(m.Zone)
		n.Window, _ = time.ParseInLocation(time.DateOnly, key.window, zone)
	}
	payload := map[string]any{"notice": n}
	if key.customer != "" {
		payload["customer"] = key.customer
	}
	text, _ := json.Marshal(payload)
	return string(text)
}

// storeNotices ends a batch.
func (m *meterModel) storeNotices() {
	for _, n := range m.notices {
		key := oncelog.Key{Topic: n.topic, EventID: n.id}
		_, isTaken := m.first[key]
		m.note("with a key that is taken", isTaken)
		if isTaken {
			continue
		}
		m.events = append(m.events, n)
		m.first[key] = store.Outcome{ID: uint64(len(m.events))}
		for _, each := range m.meters {
			each.count(n)
		}
	}
	m.notices = nil
}

// requireEvents compares the bytes of all events, including the notices.
func (m *meterModel) requireEvents(t *rapid.T, s *store.Store) {
	describe := func(id uint64, e oncelog.Event) string {
		return fmt.Sprintln(id, e.Topic, e.EventID, e.Source, e.Timestamp.Unix(), string(e.Payload))
	}
	var want, got []string
	for i, u := range m.events {
		if id := uint64(i + 1); !m.removed[id] && !m.erased[id] {
			want = append(want, describe(id, u.event()))
		}
	}
	for r, err := range s.Events(context.Background(), oncelog.Query{}) {
		require.NoError(t, err)
		got = append(got, describe(r.ID, r.Event))
	}
	require.Equal(t, want, got)
}

// watch creates a meter, and gives it thresholds.
func (s *meterScenario) watch() {
	name := rapid.SampledFrom([]string{"month", "credit", "all", "expiring", "several", "notices"}).Draw(s.t, "watched")
	s.createMeter(modelMeters()[name])
	s.backfill(s.model.last, true)
	s.setThresholds(s.model.last)
}

func (s *meterScenario) drawThresholds(isBalance bool) oncelog.Thresholds {
	some := func(numbers ...string) []string {
		return rapid.SliceOfNDistinct(rapid.SampledFrom(numbers), 2, 4, rapid.ID).Draw(s.t, "thresholds")
	}
	set := oncelog.Thresholds{
		Notices: rapid.SampledFrom([]string{"billing", "billing", "alerts"}).Draw(s.t, "notices"),
		Percent: some("40", "100", "33.33", "33.34", "80"),
	}
	if isBalance {
		set.Balance = some("0", "2", "4.5", "1", "7.5")
	} else {
		set.Total, set.Of = some("1", "3", "7.5", "10", "-1"), "quota"
	}
	return set
}

func (s *meterScenario) setThresholds(number uint32) {
	each, others := s.model.meters[number], 0
	for _, other := range s.model.meters {
		if other != each && !other.thresholds.IsZero() {
			others++
		}
	}
	set := s.drawThresholds(each != nil && each.IsBalance())
	var result BatchResult
	switch {
	case each == nil:
		result.Err = ErrUnknownMeter
	case rapid.IntRange(0, 9).Draw(s.t, "off") == 5:
		set = oncelog.Thresholds{}
	case others == 4:
		result.Err = ErrTooManyWatched
	case each.Topics.Match(set.Notices):
		result.Err = errBadThresholds
	}
	if result.Err == nil {
		each.thresholds = set
	}
	s.operate(NewSetThresholds(number, set), result)
}

// advanceClock lets allowances expire.
func (s *meterScenario) advanceClock() {
	if now := genTime.Draw(s.t, "processed_at"); now.After(s.model.processedAt) {
		s.plan()
		s.model.processedAt = now
	}
}

// spend grants an allowance or credit, and uses some of it. Someone may publish the key of a notice too, shortly before or
// after its cause.
func (s *meterScenario) spend() {
	t, customer := s.t, rapid.SampledFrom([]string{"acme", "bolt", "crux"}).Draw(s.t, "spender")
	amount := rapid.SampledFrom([]string{"3", "7.5", "1", "-1"})
	draw := func(topic string) *usage {
		return &usage{
			topic: topic, id: fmt.Sprint("spent ", s.batches), customer: customer, status: 200, quota: "7.5",
			tokens: amount.Draw(t, "amount"), at: genTime.Draw(t, "at"),
		}
	}
	grant, cause := draw("grant"), draw("usage")
	grant.expires = genExpires.Draw(t, "expires")
	events := []*usage{grant, cause}
	if each := s.model.meters[s.drawLiveMeter()]; each != nil && rapid.Bool().Draw(t, "forged") {
		forged := &usage{topic: "billing", id: noticeID(each.Name, cause), at: cause.at}
		events = slices.Insert(events, rapid.IntRange(0, 2).Draw(t, "place"), forged)
	}
	for some := range slices.Chunk(events, rapid.IntRange(1, 3).Draw(t, "batch")) {
		s.publishAll(some)
	}
}

// flood publishes a batch that is large enough to be read ahead, and so are its notices.
func (s *meterScenario) flood() {
	var events []*usage
	at := genTime.Draw(s.t, "at")
	for i := range 80 {
		events = append(events, &usage{
			topic: "usage", id: fmt.Sprint("flood ", s.batches, " ", i), customer: fmt.Sprint("c", i%70), tokens: "3", quota: "7.5", status: 200, at: at,
		})
	}
	s.publishAll(events)
}

func (s *meterScenario) publishAll(events []*usage) {
	b := s.batch()
	b.Events = len(events)
	var records []byte
	var outcomes []store.Outcome
	for _, u := range events {
		records = store.AppendRecord(records, new(u.event()))
		outcomes = append(outcomes, s.model.decide(u))
	}
	s.model.storeNotices()
	s.add(EncodePublish(b, records), BatchResult{Outcomes: outcomes})
}

// startWatching begins a scenario before any allowance expires, with a balance of either kind that has thresholds.
func (s *meterScenario) startWatching() (actions []func()) {
	s.model.processedAt = time.Date(2026, 3, 31, 12, 0, 0, 0, time.UTC)
	s.createMeter(modelMeters()[rapid.SampledFrom([]string{"account", "wallet"}).Draw(s.t, "balance")])
	s.setThresholds(1)
	s.watch()
	return []func(){
		s.spend, s.spend, s.spend, s.spend, s.spend, s.spend, s.advanceClock, s.advanceClock, s.watch, s.watch, s.flood, s.advanceHorizon,
		func() { s.setThresholds(s.drawLiveMeter()) },
	}
}

// requireAgreementAfterRestore restores the state at the scenario's end as a new log, which then gets more events.
func (s *meterScenario) requireAgreementAfterRestore(t *rapid.T) {
	restored, follower := newReplica(t), newReplica(t)
	defer func() { restored.close(); follower.close() }()
	restored.apply(s.logs...)
	_, err := Refound(restored.store, uuid.UUID{7}, raft.Server{ID: raft.ServerID(nodeA.String()), Address: "127.0.0.1:7000"})
	require.NoError(t, err)
	restored.close()
	restored.open()
	restored.send(follower)
	s.h.index++
	s.logs, s.results, s.planned = []*raft.Log{s.h.members(nodeA)}, []any{nil}, 0
	for range 4 {
		s.spend()
	}
	restored, follower = s.feed(t, restored), s.feed(t, follower)
	_, digest := restored.fsm.State()
	_, same := follower.fsm.State()
	require.Equal(t, digest, same)
	s.model.requireEvents(t, follower.store)
}

func TestNoticesAgreeWithTheModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	seen := map[string]int{}
	run := func(t *rapid.T) {
		s := drawMeterScenario(t, KindThresholds)
		s.requireAgreement(t)
		if rapid.IntRange(0, 2).Draw(t, "restored") == 0 {
			s.requireAgreementAfterRestore(t)
		}
		for _, what := range s.model.seen {
			seen[what]++
		}
	}
	// With few cases, one round may not reach everything.
	for round := 0; round < 20 && min(seen["percent"], seen["total"], seen["balance"]) == 0; round++ {
		rapid.Check(t, run)
	}
	t.Log("notices:", seen)
	require.Subset(t, slices.Collect(maps.Keys(seen)), []string{"percent", "total", "balance"})
}
