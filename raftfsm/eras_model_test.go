package raftfsm

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// keyModel has the rules for keys that expire, in the simplest possible form. It predicts each outcome, and checks the
// two promises against everything that it has ever decided. Its times are in seconds.
type keyModel struct {
	t      require.TestingT
	topics map[string]*keyTopic
	rules  map[string]oncelog.RetentionRule
	// entryRules is the state of rules before the current entry.
	entryRules map[string]oncelog.RetentionRule
	// grants is the topic of grants, once there has been a balance.
	grants   string
	held     map[oncelog.Key]bool
	counters store.Counters
	// tick is the log's own time, and clock the latest processed_at.
	tick, clock int64
	nextEra     uint32

	// decided never forgets. It has the attempts that got a new outcome.
	decided map[attempt]bool
	seen    map[string]int
	// erased has the positions of the erased events, unless retention had already removed them.
	erased map[uint64]bool
}

type attempt struct {
	oncelog.Key
	timestamp int64
}

type keyTopic struct {
	name string
	id   uint32
	// eras has the live eras, the current one last. A topic with permanent keys has one.
	eras             []*keyEra
	hasRule          bool
	horizon          *int64
	removed, expired uint64
	// erased is the model's map.
	erased map[uint64]bool
}

type keyEra struct {
	number      uint32
	keys        map[string]modelOutcome
	needsSurvey bool
	// greatest is nil while the era is empty.
	greatest *int64
	ended    int64
}

type modelOutcome struct {
	store.Outcome
	tick int64
}

var tooOld = store.Outcome{Refusal: store.Refusal{Reason: meter.TooOld}}

func atLeast(old *int64, n int64) *int64 {
	if old != nil {
		n = max(n, *old)
	}
	return &n
}

func (k *keyTopic) current() *keyEra { return k.eras[len(k.eras)-1] }

func (k *keyTopic) isTooOld(a attempt) bool {
	return k != nil && k.horizon != nil && a.timestamp <= *k.horizon
}

func (k *keyTopic) find(a attempt) (store.Outcome, bool) {
	for i := 0; k != nil && i < len(k.eras); i++ {
		if o, found := k.eras[i].keys[a.EventID]; found {
			o.Duplicate = !o.IsRefused()
			o.Erased = k.erased[o.ID]
			return o.Outcome, true
		}
	}
	return store.Outcome{}, false
}

func (m *keyModel) ruleOf(rules map[string]oncelog.RetentionRule, topic string) oncelog.RetentionRule {
	if topic == m.grants {
		return oncelog.RetentionRule{}
	}
	return cmp.Or(rules[topic], rules[topic[:1]+"*"])
}

func (m *keyModel) publish(a attempt, isOverLimit bool) store.Outcome {
	k := m.topics[a.Topic]
	if k == nil {
		id := uint32(len(m.topics))
		k = &keyTopic{name: a.Topic, id: id, hasRule: m.ruleOf(m.entryRules, a.Topic).KeepKeys > 0, erased: m.erased}
		k.eras = []*keyEra{{number: id, keys: map[string]modelOutcome{}}}
		m.topics[a.Topic] = k
	}
	if o, found := k.find(a); found {
		if o.Duplicate {
			m.counters.Received++
			m.counters.Duplicates++
		}
		return o
	}
	if k.isTooOld(a) {
		m.seen["too old"]++
		if m.decided[a] {
			m.seen["unchanged retry after a drop"]++
		}
		return tooOld
	}
	require.False(m.t, m.decided[a], "an unchanged retry gets a second outcome: %+v", a)
	m.decided[a] = true
	delete(m.held, a.Key)
	o := store.Outcome{Refusal: store.Refusal{Reason: meter.Unmeasured, Meter: missingMeter}}
	if !isOverLimit {
		m.counters.Received++
		m.counters.Unique++
		o = store.Outcome{ID: m.counters.Unique}
	}
	k.current().keys[a.EventID] = modelOutcome{o, m.tick}
	if k.hasRule {
		k.current().greatest = atLeast(k.current().greatest, a.timestamp)
	} else if isOverLimit && a.timestamp > m.clock+int64(MaxLead.Seconds()) {
		delete(m.decided, a) // the documented exception
	}
	return o
}

func (m *keyModel) hold(a attempt) store.Outcome {
	k := m.topics[a.Topic]
	if o, found := k.find(a); found {
		return o
	}
	if k.isTooOld(a) && !m.held[a.Key] {
		return tooOld
	}
	m.held[a.Key] = true
	return store.Outcome{}
}

// endEntry applies what an entry does to eras.
func (m *keyModel) endEntry(changes []era.Change) {
	m.entryRules = maps.Clone(m.rules)
	for _, k := range m.topics {
		if !k.hasRule && m.ruleOf(m.rules, k.name).KeepKeys > 0 {
			k.hasRule = true
			k.current().needsSurvey = true
			k.current().greatest = new(m.clock + int64(MaxLead.Seconds()))
		}
	}
	for _, c := range changes {
		for _, k := range m.topics {
			if rule := m.ruleOf(m.rules, k.name); k.id == c.Topic && rule.KeepKeys == c.Keep && !rule.Resting {
				m.change(k, c)
			}
		}
	}
}

func (m *keyModel) change(k *keyTopic, c era.Change) {
	i := slices.IndexFunc(k.eras, func(e *keyEra) bool { return e.number == c.Number })
	if i < 0 {
		return
	}
	e, keep := k.eras[i], int64(c.Keep.Seconds())
	hasEvents := slices.ContainsFunc(slices.Collect(maps.Values(e.keys)), func(o modelOutcome) bool { return o.ID > k.removed })
	switch {
	case c.Action == era.End && e == k.current():
		e.ended = m.tick
		k.eras = append(k.eras, &keyEra{number: m.nextEra, keys: map[string]modelOutcome{}})
		m.nextEra++
	case e == k.current():
	case c.Action == era.Survey && e.needsSurvey:
		e.needsSurvey = false
		e.greatest = atLeast(e.greatest, c.Greatest/int64(time.Second))
		m.seen["survey"]++
	case c.Action == era.Drop && !e.needsSurvey && !hasEvents && m.tick > e.ended+keep:
		for id, o := range e.keys {
			require.GreaterOrEqual(m.t, m.tick-o.tick, keep, "the key %s expires within keep-keys", id)
			k.expired += min(o.ID, 1)
		}
		k.eras = slices.Delete(k.eras, i, i+1)
		k.horizon = atLeast(k.horizon, *e.greatest)
		m.seen["drop"]++
		m.seen["drop out of order"] += min(i, 1)
	}
}

// requireState compares a store with the model, including each key that has ever been decided.
func (m *keyModel) requireState(s *store.Store) {
	state := s.State()
	require.Equal(m.t, m.counters, state.Counters)
	require.Len(m.t, m.held, int(s.Holds().Open()))
	for _, got := range state.Topics {
		k, horizon := m.topics[got.Topic], time.Time{}
		if k.horizon != nil {
			horizon = time.Unix(*k.horizon, 0).UTC()
		}
		require.Equal(m.t, horizon, got.KeyHorizon)
		require.Equal(m.t, k.expired, got.ExpiredKeys)
	}
	for a := range m.decided {
		want, isKnown := m.topics[a.Topic].find(a)
		got, found, err := s.Lookup(a.event())
		require.NoError(m.t, err)
		require.Equal(m.t, want, got)
		require.Equal(m.t, isKnown, found)
		require.True(m.t, isKnown || m.topics[a.Topic].isTooOld(a), "nothing would stop a retry of %+v", a)
	}
}

func (a attempt) event() *oncelog.Event {
	e := event(a.Topic, a.EventID, "{}")
	e.Timestamp = time.Unix(a.timestamp, 0)
	return &e
}
