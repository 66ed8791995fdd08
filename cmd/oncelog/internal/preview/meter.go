package preview

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// maxTopics is how many of a meter's topics are examined one by one. A prefix can select thousands.
const maxTopics = 50

// CheckMeter returns why a node would reject a definition. It's lenient unless the meter is new, because an existing one may
// have its keep from the cluster, or conditions that an earlier version has accepted.
func CheckMeter(m oncelog.Meter, isNew bool) error {
	if err := m.Validate(); err != nil {
		return err
	}
	if !isNew && m.Keep == "" && m.Window != "" {
		m.Keep = "1d" // stands for the existing one
	}
	if _, err := planOf(&m); err != nil {
		return err
	}
	if doubts := query.MeterDoubts(&m); isNew && len(doubts) > 0 {
		return AsError(doubts[0])
	}
	return nil
}

// AsError returns a doubt that prevents a definition.
func AsError(doubt oncelog.Warning) error {
	return &query.Error{Parameter: doubt.Parameter, Value: doubt.Value, Detail: doubt.Detail}
}

func planOf(m *oncelog.Meter) (*query.MeterPlan, error) {
	zone, err := query.LoadZone(m.Zone)
	if err != nil {
		return nil, err
	}
	return query.NewMeterPlan(m, zone)
}

// CheckFields returns an [oncelog.ErrInvalidQuery] if a node would reject a meter because of a misspelled field. from is nil
// for a new meter.
func CheckFields(ctx context.Context, log *client.Client, from, to *oncelog.Meter) error {
	a := query.NewFieldsOf(from, to)
	a.Before = 1 // This scans nothing, and the node still compares the fields with its newest events.
	_, err := log.Aggregate(ctx, a, oncelog.Linearizable)
	return err
}

// MeterPlan is what a new meter would do. It's a loss if the nodes would start to reject grants.
type MeterPlan struct {
	Plan
	// Rejected describes the grants of a loss, as in "2 of 10 recent grants, such as ...".
	Rejected string
}

// NewMeter plans a new meter. An error means that it couldn't try a balance's grants, and the plan has everything else.
func (c *Cluster) NewMeter(ctx context.Context, m *oncelog.Meter) (p MeterPlan, err error) {
	p.warnOfEach("alias", aliasWarnings(m, m.Aliases))
	p.warnOfEach("where", conditionWarnings(m))
	p.warnOfEach("topic", keyWarnings(c.Rules, nil, m.Topics))
	p.warnOfParameters(doubtFields(ctx, c.Log, m, c.Stats.Unique))
	p.warnOfParameters(doubtRefunds(ctx, c.Log, m))
	err = c.planGrants(ctx, &p, m)
	return p, err
}

// Change plans a meter's new revision. It's always a loss, because it can skip events.
func (c *Cluster) Change(ctx context.Context, from, to *oncelog.Meter) Plan {
	p := Plan{Loss: true}
	p.warnOfRevision(from, to)
	p.warnOfEach("topic", keyWarnings(c.Rules, from.Topics, to.Topics))
	p.warnOfParameters(doubtNewFields(ctx, c.Log, from, to, c.Stats.Unique))
	return p
}

// doubtFields returns the warnings that a query for a meter's newest events gets, such as for a field that none has. They must not
// prevent the meter, because its events may not have arrived yet. newest is the log's last position.
func doubtFields(ctx context.Context, log *client.Client, m *oncelog.Meter, newest uint64) (warnings []oncelog.Warning) {
	if totals, err := scanNewest(ctx, log, m, newest); err == nil && totals.Count > 0 { // without events, every name is unknown
		warnings = totals.Warnings
	}
	return withEachTopic(ctx, log, nil, m, warnings)
}

// doubtNewFields is like doubtFields for a new revision. Its events have arrived, so it also warns of conditions that none of them meets.
func doubtNewFields(ctx context.Context, log *client.Client, from, to *oncelog.Meter, newest uint64) []oncelog.Warning {
	newest = lastOf(ctx, log, to.Topics, newest)
	left, err := scanNewest(ctx, log, to, newest)
	counted, _ := scanNewest(ctx, log, from, newest)     // without it, there are only more warnings
	warnings := without(left.Warnings, counted.Warnings) // the change isn't to blame for those
	if err != nil || left.Count > 0 {
		return withEachTopic(ctx, log, from, to, warnings)
	}
	// Without events, every field is unknown. But a misspelled topic can never be removed.
	warnings = slices.DeleteFunc(warnings, func(w oncelog.Warning) bool { return w.Code != oncelog.WarnUnknownTopic })
	if hasEvents(ctx, log, to.Topics, nil, newest) {
		warnings = append(warnings, aboutConditions(to, "none of the meter's newest events would count; check the spelling"))
	}
	return warnings
}

// withEachTopic adds the warnings about single topics, which the events of a meter's other topics hide. from is nil for
// a new meter.
func withEachTopic(ctx context.Context, log *client.Client, from, to *oncelog.Meter, whole []oncelog.Warning) []oncelog.Warning {
	const maxWarnings = 10
	topics, _ := log.Topics(ctx)
	var added, kept []oncelog.TopicStats
	for _, t := range topics {
		if from != nil && from.Topics.Match(t.Topic) {
			kept = append(kept, t)
		} else if to.Topics.Match(t.Topic) {
			added = append(added, t)
		}
	}
	topics = slices.Concat(added, kept)
	var more []oncelog.Warning
	for i, t := range topics[:min(len(topics), maxTopics)] {
		found := judgeTopic(ctx, log, *to, t, from != nil)
		if len(found) > 0 && i >= len(added) {
			found = without(found, judgeTopic(ctx, log, *from, t, true))
		}
		for _, w := range found {
			if !slices.ContainsFunc(whole, func(old oncelog.Warning) bool { return old.Parameter == w.Parameter && old.Value == w.Value }) {
				w.Detail = "in the topic " + t.Topic + ", " + w.Detail
				more = append(more, w)
			}
		}
	}
	return append(whole, more[:min(len(more), maxWarnings)]...)
}

// judgeTopic returns the reasons why a topic would be free. Without expectsMatch, conditions that select nothing are only
// a reason if they look wrong, because a new meter may count rare errors.
func judgeTopic(ctx context.Context, log *client.Client, m oncelog.Meter, t oncelog.TopicStats, expectsMatch bool) []oncelog.Warning {
	m.Topics = oncelog.TopicPatterns{t.Topic}
	totals, err := scanNewest(ctx, log, &m, t.LastID)
	if err != nil || totals.Count > 0 {
		return slices.DeleteFunc(totals.Warnings, func(w oncelog.Warning) bool { return w.Value != m.Sum && w.Parameter != "by" })
	}
	looksWrong := slices.ContainsFunc(totals.Warnings, func(w oncelog.Warning) bool { return w.Parameter == "where" })
	// A condition such as topic!=batch excludes a topic on purpose.
	onTopic := slices.DeleteFunc(slices.Clone(m.Where), func(condition string) bool { return !hasField(condition, "topic") })
	if (expectsMatch || looksWrong) && hasEvents(ctx, log, m.Topics, onTopic, t.LastID) {
		return []oncelog.Warning{aboutConditions(&m, "none of the newest events would count; check that they have these fields")}
	}
	return nil
}

func aboutConditions(m *oncelog.Meter, detail string) oncelog.Warning {
	return oncelog.Warning{Parameter: "where", Value: strings.Join(m.Where, ", "), Detail: detail}
}

func hasEvents(ctx context.Context, log *client.Client, topics oncelog.TopicPatterns, where []string, newest uint64) bool {
	totals, err := scanNewest(ctx, log, &oncelog.Meter{Topics: topics, Where: where}, newest)
	return err == nil && totals.Count > 0
}

// lastOf returns the position of the last event of some topics, which a busy topic may have left far behind. If that is
// unknown, it returns newest.
func lastOf(ctx context.Context, log *client.Client, topics oncelog.TopicPatterns, newest uint64) uint64 {
	all, _ := log.Topics(ctx)
	last := uint64(0)
	for _, t := range all {
		if topics.Match(t.Topic) {
			last = max(last, t.LastID)
		}
	}
	return cmp.Or(last, newest)
}

// scanNewest runs a meter's query on the last events before a position, and on all later ones.
func scanNewest(ctx context.Context, log *client.Client, m *oncelog.Meter, newest uint64) (oncelog.Totals, error) {
	const sample = 10_000
	a := m.AggregationFor(&oncelog.MeterQuery{Also: true})
	a.Allowed = m.Topics
	a.After = max(newest, sample) - sample
	totals, err := scanAnyway(ctx, log, a)
	totals.Warnings = slices.DeleteFunc(totals.Warnings, func(w oncelog.Warning) bool {
		// A scan ignores aliases, so it misses an amount that has been renamed.
		return w.Code == oncelog.WarnRemoved || w.Parameter != "where" && query.HasAlias(m, w.Value)
	})
	return totals, err
}

// scanAnyway returns totals and their warnings even if a node rejects the scan at first. A meter skips an odd amount, and a
// field that is only wrong in one of its topics doesn't prevent it.
func scanAnyway(ctx context.Context, log *client.Client, a oncelog.Aggregation) (oncelog.Totals, error) {
	a.SkipInvalid = true
	a.Partial = true
	totals, err := log.Aggregate(ctx, a, oncelog.Stale)
	if !errors.Is(err, oncelog.ErrInvalidQuery) {
		return totals, err
	}
	// A total that continues an earlier one only gets warnings about its fields.
	start, err := log.Aggregate(ctx, oncelog.Aggregation{Query: oncelog.Query{After: oncelog.Newest}}, oncelog.Stale)
	if err != nil {
		return totals, err
	}
	a.Log = start.Log
	a.Before = start.Through + 1
	return log.Aggregate(ctx, a, oncelog.Stale)
}
