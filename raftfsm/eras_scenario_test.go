package raftfsm

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A limit on missingMeter refuses its event.
const missingMeter = 99

const daySeconds = 86_400

func TestExpiringKeysAgreeWithTheModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	seen := map[string]int{}
	run := func(t *rapid.T) {
		s := newKeyScenario(t, seen)
		defer func() { s.leader.close(); s.follower.close() }()
		s.run()
		if rapid.IntRange(0, 3).Draw(t, "restore") == 0 {
			s.restore()
			s.run()
		}
	}
	// With few cases, one round may not reach everything.
	for round := 0; round < 20 && seen["unchanged retry after a drop"] == 0; round++ {
		rapid.Check(t, run)
	}
	t.Log(seen)
	require.Positive(t, seen["unchanged retry after a drop"])
}

// keyScenario draws a log. leader applies each entry on its own, and follower divides the log differently, with accidents.
type keyScenario struct {
	scenario
	t                *rapid.T
	h                history
	model            keyModel
	leader, follower *replica
	batches          uint64
	// skew is how far the clocks are from the log's own time.
	skew int64

	// These describe the entry in progress.
	commands [][]byte
	expected []BatchResult
	changes  []era.Change

	// These may be retried.
	attempts []attempt
	proposed []era.Change
	resends  []func()
	erased   map[uint64]bool
}

func newKeyScenario(t *rapid.T, seen map[string]int) *keyScenario {
	s := &keyScenario{
		t: t, h: history{index: firstIndex - 1}, leader: newReplica(t), follower: newReplica(t), erased: map[uint64]bool{},
		model: keyModel{
			t: t, topics: map[string]*keyTopic{}, rules: map[string]oncelog.RetentionRule{}, held: map[oncelog.Key]bool{},
			nextEra: era.FirstNumber, decided: map[attempt]bool{}, seen: seen, erased: map[uint64]bool{},
		},
	}
	s.scenario = scenario{hashes: knownHashes{}, logs: []*raft.Log{s.h.members(nodeA)}, results: []any{nil}}
	s.leader.apply(s.logs...)
	return s
}

func pick[T any](s *keyScenario, label string, from ...T) T {
	return rapid.SampledFrom(from).Draw(s.t, label)
}

func (s *keyScenario) now() int64 { return 1_800_000_000 + s.model.tick + s.skew }

func (s *keyScenario) run() {
	if rapid.Bool().Draw(s.t, "earlier keys") {
		s.entry(s.publish, s.publish)
	}
	s.entry(func() { s.setRule(oncelog.RetentionRule{Topic: "a*", MaxEvents: 1, KeepKeys: time.Minute}) })
	actions := []func(){
		s.publish, s.changeEras, s.publish, s.changeEras, s.trim, s.hold, s.lead, s.resend, s.changeRule, s.repeatChange, s.publish,
	}
	for range rapid.IntRange(15, 40).Draw(s.t, "entries") {
		s.model.tick += pick(s, "seconds", int64(61), 0, 1, 30, 60, 121)
		s.skew = pick(s, "skew", s.skew, s.skew, s.skew, 0, -3*daySeconds, 2*daySeconds)
		// An erasure's result depends on the trims before it, and a balance has an entry of its own.
		first := pick(s, "first", s.trim, s.publish, s.trim, s.publish, s.erase, s.changeEras)
		s.entry(append([]func(){first}, rapid.SliceOfN(rapid.SampledFrom(actions), 1, 3).Draw(s.t, "actions")...)...)
		if rapid.IntRange(0, 40).Draw(s.t, "balance") == 20 {
			s.entry(s.changeEras, s.createBalance)
		}
	}
	s.follower = s.feed(s.t, s.follower).move() // a move also verifies the store
	state, digest := s.leader.fsm.State()
	other, same := s.follower.fsm.State()
	require.Equal(s.t, state, other)
	require.Equal(s.t, digest, same)
	s.model.requireState(s.follower.store)
}

// restore continues with a new log that has the same state, and paused rules.
func (s *keyScenario) restore() {
	_, err := Refound(s.leader.store, uuid.UUID{7}, raft.Server{ID: raft.ServerID(nodeA.String()), Address: "127.0.0.1:7000"})
	require.NoError(s.t, err)
	s.leader.close()
	s.leader.open()
	s.leader.send(s.follower)
	s.h.index++
	s.logs, s.results = nil, nil
	for topic, rule := range s.model.rules {
		rule.Resting = true
		s.model.rules[topic] = rule
	}
	s.model.tick += 200
	s.entry(s.publish, s.changeEras)
}

// entry joins the commands of some actions.
func (s *keyScenario) entry(actions ...func()) {
	s.commands, s.expected, s.changes = nil, nil, nil
	s.model.clock = max(s.model.clock, s.now())
	s.operate(NewExpireHolds(), BatchResult{}) // so the entry has the log's own time
	for _, action := range actions {
		action()
	}
	s.model.endEntry(s.changes)
	data := Join(s.commands...)
	StampTick(data, uint64(s.model.tick*1000))
	Stamp(data, s.now()*int64(time.Second))
	log := s.h.command(data)
	s.logs, s.results = append(s.logs, log), append(s.results, s.expected)
	horizons := s.keyHorizons()
	require.Equal(s.t, s.expected, s.leader.fsm.Apply(log))
	if !slices.Equal(horizons, s.keyHorizons()) {
		require.Equal(s.t, log.Index, s.leader.fsm.LastChangeForChecks(), "nodes check timestamps against the horizons")
	}
	s.hashes.compare(s.leader)
}

func (s *keyScenario) keyHorizons() []time.Time {
	return []time.Time{s.leader.store.KeyHorizon("a1"), s.leader.store.KeyHorizon("a2"), s.leader.store.KeyHorizon("b")}
}

func (s *keyScenario) add(command []byte, result BatchResult) {
	s.commands, s.expected = append(s.commands, command), append(s.expected, result)
}

func (s *keyScenario) operate(o Operation, result BatchResult) {
	s.batches++
	s.add(EncodeOperations(operationsOf(nodeA, 1, s.batches, 1, o)), result)
}

// drawBatch returns new events, unchanged retries, and retries with new timestamps.
func (s *keyScenario) drawBatch() (Batch, []attempt) {
	var events []oncelog.Event
	for range rapid.IntRange(1, 6).Draw(s.t, "events") {
		a := attempt{
			oncelog.Key{Topic: pick(s, "topic", "a1", "a1", "a2", "b"), EventID: fmt.Sprint(len(s.attempts))},
			s.now() + pick(s, "lead", int64(0), 0, 0, 0, -1, -100, 100, -daySeconds, 9*daySeconds),
		}
		if kind := pick(s, "kind", "new", "retry", "new", "restamped"); kind != "new" && len(s.attempts) > 0 {
			earlier := pick(s, "earlier", s.attempts...)
			a.Key = earlier.Key
			if kind == "retry" {
				a = earlier
			}
		}
		s.attempts, events = append(s.attempts, a), append(events, *a.event())
	}
	s.batches++
	return batchOf(nodeA, 1, s.batches, 1, events...), s.attempts[len(s.attempts)-len(events):]
}

func (s *keyScenario) publish() {
	b, attempts := s.drawBatch()
	var outcomes []store.Outcome
	for _, a := range attempts {
		limits := pick(s, "limits", nil, nil, nil, []meter.Limit{{Meter: missingMeter}})
		b.Limits = b.Limits.Append(limits)
		outcomes = append(outcomes, s.model.publish(a, limits != nil))
	}
	s.add(EncodePublish(b, b.Records), BatchResult{Outcomes: outcomes})
	s.resends = append(s.resends, func() {
		s.add(EncodePublish(b, b.Records), BatchResult{Outcomes: s.recalled(attempts, outcomes)})
	})
}

// recalled returns the outcomes of a batch that its node has resent. It never calls another event stored.
func (s *keyScenario) recalled(attempts []attempt, first []store.Outcome) (outcomes []store.Outcome) {
	inDoubt := map[oncelog.Key]bool{}
	for i, a := range attempts {
		k := s.model.topics[a.Topic]
		o, found := k.find(a)
		isOwn := slices.Contains(first, store.Outcome{ID: o.ID})
		switch {
		case !found || isOwn && k.isTooOld(a) || inDoubt[a.Key]:
			inDoubt[a.Key] = true
			o = tooOld
			s.model.seen["unknown outcome"]++
		case first[i] == store.Outcome{ID: o.ID}:
			o = first[i]
		}
		outcomes = append(outcomes, o)
	}
	return outcomes
}

func (s *keyScenario) resend() {
	if len(s.resends) > 0 {
		pick(s, "batch", s.resends...)()
	}
}

func (s *keyScenario) hold() {
	b, attempts := s.drawBatch()
	var outcomes []store.Outcome
	for _, a := range attempts {
		b.Limits, b.Holds = b.Limits.Append(nil), b.Holds.Append(meter.HolderOf("me"), daySeconds*1000)
		outcomes = append(outcomes, s.model.hold(a))
	}
	s.add(EncodePublish(b, b.Records), BatchResult{Outcomes: outcomes})
}

func (s *keyScenario) changeRule() {
	rule := oncelog.RetentionRule{Topic: pick(s, "topic", "a*", "a2", "b")}
	if !pick(s, "removal", false, false, false, true) {
		rule.MaxEvents, rule.KeepKeys = 1, pick(s, "keep", time.Minute, 2*time.Minute, 0)
	}
	s.setRule(rule)
}

func (s *keyScenario) setRule(rule oncelog.RetentionRule) {
	s.model.rules[rule.Topic] = rule
	if isRemoval(rule) {
		delete(s.model.rules, rule.Topic)
	}
	s.operate(NewRetention(rule), BatchResult{})
}

func (s *keyScenario) propose(c era.Change) {
	s.changes, s.proposed = append(s.changes, c), append(s.proposed, c)
	s.operate(newEraChange(c), BatchResult{})
}

// changeEras acts like a leader with any clock and any schedule. No such leader may break a promise.
func (s *keyScenario) changeEras() {
	for _, t := range s.leader.store.Eras() {
		e := pick(s, "era", t.Live()...)
		keep := max(s.model.ruleOf(s.model.rules, t.Name).KeepKeys, time.Minute)
		c := era.Change{Action: era.Drop, Topic: t.ID, Number: e.Number, Keep: keep}
		switch {
		case e.Number == t.Current.Number && e.Stored+e.Refused > 0:
			c.Action = era.End
		case e.NeedsSurvey && e.Number != t.Current.Number && rapid.Bool().Draw(s.t, "survey"):
			tally, err := s.leader.store.SurveyFirstEra(context.Background(), t.ID)
			require.NoError(s.t, err)
			c.Action, c.Tally = era.Survey, tally
		}
		s.propose(c)
	}
}

// lead proposes what a real leader would.
func (s *keyScenario) lead() {
	ago := func(keep time.Duration) (time.Time, error) { return time.Unix(s.now(), 0).Add(-keep), nil }
	plan, err := s.leader.fsm.PlanEras(context.Background(), uint64(s.model.tick*1000), ago)
	require.NoError(s.t, err)
	for _, o := range plan.Operations {
		s.propose(o.eraChange())
	}
}

func (s *keyScenario) repeatChange() {
	if len(s.proposed) > 0 {
		s.propose(pick(s, "change", s.proposed...))
	}
}

// trim only acts at the start of an entry, because later events could make a planned trim obsolete.
func (s *keyScenario) trim() {
	if len(s.commands) > 1 {
		return
	}
	keep := pick(s, "keep", store.Keep{From: math.MaxUint64}, store.Keep{Events: 2})
	trims, err := s.leader.store.PlanTrims(context.Background(), 3, func(string) store.Keep { return keep })
	require.NoError(s.t, err)
	for _, cut := range trims {
		for k := range maps.Values(s.model.topics) {
			if k.id == cut.Topic {
				k.removed = cut.Last
			}
		}
		s.operate(NewTrim(cut), BatchResult{})
	}
}

func (s *keyScenario) erase() {
	id := s.leader.store.LastID()
	if id == 0 || s.erased[id] {
		return
	}
	s.erased[id] = true
	events, err := s.leader.store.PlanErasure(context.Background(), []uint64{id})
	require.NoError(s.t, err)
	count := uint64(1)
	if events[0].Topic == store.RemovedTopic {
		count = 0
	}
	s.model.erased[id] = count > 0
	s.operate(NewErasure(ErasurePlan{Events: events, Expired: true}), BatchResult{Outcomes: stored(count)})
}

// createBalance makes a topic's keys permanent, although it removes the balance again.
func (s *keyScenario) createBalance() {
	if s.model.grants != "" {
		return
	}
	after := s.leader.store.LastID()
	definition, err := meter.DefineWithStatements(&oncelog.Meter{Name: "w", Topics: []string{"x"}, Sum: "n", Grants: "a2", After: &after})
	require.NoError(s.t, err)
	if k := s.model.topics["a2"]; k != nil && k.horizon != nil {
		s.operate(NewCreateMeter(definition), BatchResult{Err: ErrGrantsExpired})
		return
	}
	s.model.grants = "a2"
	s.model.seen["balance"]++
	s.operate(NewCreateMeter(definition), BatchResult{Outcomes: stored(1)})
	s.operate(NewRemoveMeter(1), BatchResult{})
}
