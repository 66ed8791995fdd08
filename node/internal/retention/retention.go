// Package retention manages the rules by which a cluster removes old events. The leader uses the
// rules to decide which events to remove, and writes the decision to the log. So all nodes remove
// the same events at the same index.
package retention

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/ruleset"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/leaderclock"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/consumer"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	// interval is how often the leader searches for events to remove.
	interval = 10 * time.Second
	// timeout limits one write to the log.
	timeout = 10 * time.Second
	// trimsAtOnce is the maximum number of topics that one log entry trims.
	trimsAtOnce = 1 << 12
	// noteInterval is how often the log's own time is recorded while events arrive. Without new
	// events, it is recorded every idleNoteInterval.
	noteInterval     = time.Minute
	idleNoteInterval = time.Hour
)

// Trimmer manages the retention rules of a cluster, and applies them while its node leads.
type Trimmer struct {
	// Cluster proposes the operations.
	Cluster part.Cluster
	// Rules returns the rules that this node has applied.
	Rules func() []oncelog.RetentionRule
	// Tick returns the log's own time in milliseconds. Unless this node leads, it's a few seconds old.
	// TimeCheckpoints returns the recorded times.
	Tick            func() uint64
	TimeCheckpoints func() []raftfsm.TimeCheckpoint
	// Leads returns an error if this node doesn't lead.
	Leads func() error
	// Now returns a time that the clocks of a quorum have reached.
	Now    func() (time.Time, error)
	Store  Store
	Logger *slog.Logger
	// Uncounted returns the topics that must keep all events for now, because a new meter is still
	// counting them. It may be nil.
	Uncounted func() oncelog.TopicPatterns
	// Consumers returns the consumers that this node has applied. Only Set and Remove need it.
	Consumers func() consumer.State
	// CheckPostponed returns an error if new rules would remove a postponed event before its date. It may be nil.
	CheckPostponed func(ctx context.Context, before, after []oncelog.RetentionRule) error
}

// Store finds events to remove. It is a [store.Store].
type Store interface {
	LastID() uint64
	FirstSince(processedAt int64) (uint64, error)
	PlanTrims(ctx context.Context, most int, keep func(topic string) store.Keep) ([]store.Trim, error)
}

// NewTrimmer returns a node's trimmer.
func NewTrimmer(g *consensus.Group, cluster part.Cluster, c *leaderclock.Clock, logger *slog.Logger) *Trimmer {
	return &Trimmer{
		Cluster: cluster, Rules: g.FSM.Retention, Tick: g.Tick, TimeCheckpoints: g.FSM.TimeCheckpoints,
		Leads: func() error {
			_, err := g.Leads()
			return err
		},
		Now: c.Quorum, Store: g.Store, Logger: logger, Consumers: g.FSM.Consumers,
	}
}

// All returns the rules, ordered by topic.
func (t *Trimmer) All(ctx context.Context) ([]oncelog.RetentionRule, error) {
	if err := t.Cluster.CatchUp(ctx); err != nil {
		return nil, err
	}
	return t.Rules(), nil
}

// Set sets the rule for a topic or a prefix. A rule that was resting becomes active. The error is an
// [oncelog.ErrInvalid] if the rule is invalid, and an [oncelog.ErrRefused] if there are too many rules, or if
// it would remove events before they are due.
func (t *Trimmer) Set(ctx context.Context, rule oncelog.RetentionRule) error {
	if err := rule.Validate(); err != nil {
		return err
	}
	rule.Resting = false
	if rule.MaxAge > 0 {
		all, err := t.All(ctx)
		if err != nil {
			return err
		}
		if err := t.checkDelays(ctx, all, append(without(all, rule.Topic), rule)); err != nil {
			return err
		}
	}
	_, err := t.Cluster.Propose(ctx, raftfsm.NewRetention(rule))
	if errors.Is(err, raftfsm.ErrTooManyRules) {
		return errTooManyRules
	}
	return err
}

var errTooManyRules = fmt.Errorf("%w: %w: remove one, or use one rule for a prefix such as usage.*",
	oncelog.ErrRefused, raftfsm.ErrTooManyRules)

// Remove removes the rule for a topic. Events that the rule removed don't come back. The error is
// an [oncelog.ErrNotFound] if the rule doesn't exist.
func (t *Trimmer) Remove(ctx context.Context, topic string) error {
	all, err := t.All(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(all, func(r oncelog.RetentionRule) bool { return r.Topic == topic }) {
		if topic == "" {
			return fmt.Errorf("%w: there is no rule for all topics", oncelog.ErrNotFound)
		}
		return fmt.Errorf("%w: there is no rule for the topic %q", oncelog.ErrNotFound, topic)
	}
	if err := t.checkDelays(ctx, all, without(all, topic)); err != nil { // A more general rule then applies.
		return err
	}
	_, err = t.Cluster.Propose(ctx, raftfsm.NewRetention(oncelog.RetentionRule{Topic: topic}))
	return err
}

func without(rules []oncelog.RetentionRule, topic string) []oncelog.RetentionRule {
	return slices.DeleteFunc(slices.Clone(rules), func(r oncelog.RetentionRule) bool { return r.Topic == topic })
}

// checkDelays returns an error if new rules would remove a consumer's events before they are due, and the old ones don't.
func (t *Trimmer) checkDelays(ctx context.Context, before, after []oncelog.RetentionRule) error {
	for _, c := range t.Consumers().All() {
		// A rule and a delay that were set at the same time must not prevent all other changes.
		if _, found := ruleset.Undercutting(before, &c.Settings); found {
			continue
		}
		if err := ruleset.CheckDelay(after, c.Name, &c.Settings); err != nil {
			return err
		}
	}
	if t.CheckPostponed == nil {
		return nil
	}
	return t.CheckPostponed(ctx, before, after)
}

// Cutoff returns the position of the first event that a rule with this age would keep. Unlike the rule, it counts an
// old event that only waits for its time checkpoint to become old too.
func (t *Trimmer) Cutoff(ctx context.Context, age time.Duration) (uint64, error) {
	if err := t.Cluster.CatchUp(ctx); err != nil {
		return 0, err
	}
	now, err := t.Now()
	if err != nil {
		return 0, err
	}
	byClocks, err := t.Store.FirstSince(now.Add(-age).UnixNano())
	// An event can be this much older than the next checkpoint, because older checkpoints are thinned out.
	gap := noteInterval + interval + age/32
	if err != nil || age <= gap {
		return byClocks, err
	}
	byLog, err := t.firstAfter(int64(t.Tick()) - (age - gap).Milliseconds())
	return min(byClocks, byLog), err
}

// Run applies the rules while this node leads, until ctx ends.
func (t *Trimmer) Run(ctx context.Context) {
	for sleep.For(ctx, interval) {
		if t.Leads() != nil {
			continue
		}
		if err := t.Work(ctx); err != nil && ctx.Err() == nil {
			t.Logger.Warn("old events could not be removed; it will be tried again", "error", err)
		}
	}
}

// Work records the log's own time and removes events that exceed the rules. Only the leader can do
// this.
func (t *Trimmer) Work(ctx context.Context) error {
	err := t.note(ctx)
	rules := t.Rules()
	if !slices.ContainsFunc(rules, func(r oncelog.RetentionRule) bool { return !r.Resting && !r.Forever }) {
		return nil // nothing will be removed, so the time can also be recorded later
	}
	if err != nil {
		return err
	}
	return t.trim(ctx, rules)
}

// note records the log's own time together with the last event, if that is due. It doesn't need a
// rule, because the age of events stored now also counts for rules that are set later.
func (t *Trimmer) note(ctx context.Context) error {
	last := t.Store.LastID() // read this before the time, so that no event seems older than it is
	tick := t.Tick()
	if checkpoints := t.TimeCheckpoints(); len(checkpoints) > 0 {
		latest := checkpoints[len(checkpoints)-1]
		since := time.Duration(tick-min(tick, latest.Tick)) * time.Millisecond
		if since < noteInterval || since < idleNoteInterval && last == latest.Last {
			return nil
		}
	}
	if err := t.Leads(); err != nil {
		return err // the time was only an estimate
	}
	return t.operate(ctx, raftfsm.NewTimeCheckpoint(tick, last))
}

// operate is like Operate, with a timeout.
func (t *Trimmer) operate(ctx context.Context, operations ...raftfsm.Operation) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := t.Cluster.Propose(ctx, operations...)
	return err
}

// trim removes events that exceed the rules. It stops if someone changes the rules.
func (t *Trimmer) trim(ctx context.Context, rules []oncelog.RetentionRule) error {
	keeps, err := t.keeps(rules)
	if err != nil {
		return err
	}
	// For a topic without a rule, keeps has no entry, and the zero Keep keeps everything.
	ruleOf := ruleset.Finder(rules)
	uncounted := t.uncounted()
	keep := func(topic string) store.Keep {
		if uncounted.Match(topic) {
			return store.Keep{}
		}
		return keeps[ruleOf(topic)]
	}
	for more := true; more; {
		trims, err := t.Store.PlanTrims(ctx, trimsAtOnce, keep)
		if err != nil || len(trims) == 0 {
			return err
		}
		// Planning takes a while. If someone corrects a rule in the meantime, the old rule must not
		// remove anything after that. The same goes for the events of a new meter.
		latest, err := t.All(ctx)
		isNew := func(pattern string) bool { return !slices.Contains(uncounted, pattern) }
		if err != nil || !slices.Equal(rules, latest) || slices.ContainsFunc(t.uncounted(), isNew) {
			return err
		}
		operations := make([]raftfsm.Operation, len(trims))
		for i, cut := range trims {
			operations[i] = raftfsm.NewTrim(cut)
		}
		if err := t.operate(ctx, operations...); err != nil {
			return err
		}
		t.Logger.Debug("old events removed", "topics", len(trims))
		more = len(trims) == trimsAtOnce
	}
	return nil
}

func (t *Trimmer) uncounted() oncelog.TopicPatterns {
	if t.Uncounted == nil {
		return nil
	}
	return t.Uncounted()
}

// keeps returns what each rule keeps.
func (t *Trimmer) keeps(rules []oncelog.RetentionRule) (map[oncelog.RetentionRule]store.Keep, error) {
	var now time.Time
	if slices.ContainsFunc(rules, func(r oncelog.RetentionRule) bool { return r.MaxAge > 0 }) {
		var err error
		if now, err = t.Now(); err != nil {
			return nil, err
		}
	}
	young := make(map[time.Duration]uint64)
	keeps := make(map[oncelog.RetentionRule]store.Keep)
	for _, r := range rules {
		if r.Resting {
			keeps[r] = store.Keep{} // keep everything, even if a more general rule is active
			continue
		}
		if _, known := young[r.MaxAge]; !known && r.MaxAge > 0 {
			first, err := t.firstYoung(now, r.MaxAge)
			if err != nil {
				return nil, err
			}
			young[r.MaxAge] = first
		}
		keeps[r] = store.Keep{Events: r.MaxEvents, Bytes: r.MaxBytes, From: young[r.MaxAge]}
	}
	return keeps, nil
}

// firstYoung returns the position of the first event that is younger than age according to the
// clocks, which show now, or to the log's own time. Someone may correct a clock by days, but not
// the log's own time.
func (t *Trimmer) firstYoung(now time.Time, age time.Duration) (uint64, error) {
	byClocks, err := t.Store.FirstSince(now.Add(-age).UnixNano())
	if err != nil {
		return 0, err
	}
	byLog, err := t.firstAfter(int64(t.Tick()) - age.Milliseconds())
	return min(byClocks, byLog), err
}

// LastAged returns the position of the last event that has certainly reached an age by the log's own time, or 0.
func (t *Trimmer) LastAged(age time.Duration) uint64 {
	last, _ := lastBefore(t.TimeCheckpoints(), int64(t.Tick())-age.Milliseconds())
	return last
}

// lastBefore returns the last event of the newest checkpoint that isn't after a point in the log's own time.
func lastBefore(checkpoints []raftfsm.TimeCheckpoint, tick int64) (last uint64, found bool) {
	for _, m := range slices.Backward(checkpoints) {
		if int64(m.Tick) <= tick {
			return m.Last, true
		}
	}
	return 0, false
}

// firstAfter returns the position of the first event that may have been stored after a point in the
// log's own time.
func (t *Trimmer) firstAfter(tick int64) (uint64, error) {
	checkpoints := t.TimeCheckpoints()
	if len(checkpoints) == 0 {
		return 1, nil
	}
	if last, found := lastBefore(checkpoints, tick); found {
		return last + 1, nil
	}
	// An earlier version has stored the events before the first checkpoint. Only the clocks show
	// how old they were at that time.
	first := checkpoints[0]
	byClock, err := t.Store.FirstSince(first.Clock - (int64(first.Tick)-tick)*int64(time.Millisecond))
	return min(byClock, first.Last+1), err
}
