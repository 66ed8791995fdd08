package metering

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// This file tries a planned meter on the newest events.

// A trial must cost little, whatever the size of the log.
const (
	// triedEvents is how many events of one topic are tried. Up to triedTopics share triedInAll equally.
	triedEvents = 1000
	triedTopics = 1000
	triedInAll  = 20 * triedEvents
	trialTime   = 2 * time.Second
)

// newest yields the newest events of each selected topic, so that a busy topic hides no quiet one. After an error, it
// warns and stops, because a trial that can't finish must not prevent a meter.
func (s *Service) newest(ctx context.Context, p *preview, patterns oncelog.TopicPatterns) iter.Seq[*oncelog.Record] {
	return func(yield func(*oncelog.Record) bool) {
		topics := s.Store.TopicNames(patterns, triedTopics)
		for _, topic := range topics {
			q := oncelog.Query{Topics: []string{topic}, Order: oncelog.ByIDDescending, Limit: min(triedEvents, triedInAll/len(topics))}
			for r, err := range s.Runner.Events(ctx, q) {
				if err != nil {
					p.warn("topics", "the node couldn't try the meter on all of the newest events (%v)", err)
					return
				}
				if !yield(&r) {
					return
				}
			}
		}
	}
}

// try adds what a planned meter would do with the newest events. from is nil for a new meter.
func (s *Service) try(ctx context.Context, p *preview, from *meter.State, planned *meter.Meter) {
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	to := &meter.State{Meter: planned}
	before := balancesAmong(s.Store.Meters())
	others := slices.DeleteFunc(slices.Clone(before), func(m *meter.State) bool { return m.Name == to.Name })
	after := append(others, balancesAmong([]meter.State{*to})...)
	// The log doesn't record a publisher's rights.
	anyone := Sender{MayUse: func(string) bool { return true }}
	var usage rejections
	had, has := make(fits), make(fits)
	for r := range s.newest(ctx, p, to.Topics) {
		// The node writes these itself. A notice passes no checks, and the next refund gets the fields that the meters need.
		if r.Source == oncelog.NoticeSource || oncelog.IsRefundTopic(r.Topic) && len(r.EventID) == 2*sha256.Size {
			continue
		}
		has.add(to, r)
		if from != nil {
			had.add(from, r)
		}
		usage.tried++
		mistake := mistakeOnBalances(after, &r.Event, anyone)
		if mistake != nil && mistakeOnBalances(before, &r.Event, anyone) == nil {
			usage.add(fmt.Sprintf("event %d in %s, which %s", r.ID, r.Topic, mistake.Detail))
		}
	}
	p.Rejects = usage.describe("recent event")
	p.warnOfTopics(had, has, from == nil)
	if to.After != nil && from == nil { // Without a position, the topic of grants has no events.
		s.tryGrants(ctx, p, planned, others)
	}
}

// tryGrants compares a new balance with the stored events of its topic of grants.
func (s *Service) tryGrants(ctx context.Context, p *preview, m *meter.Meter, others []*meter.State) {
	var grants rejections
	check := m.GrantChecker()
	for r := range s.newest(ctx, p, oncelog.TopicPatterns{m.Grants}) {
		grants.tried++
		if fault := check(r); fault != nil {
			grants.add(fmt.Sprintf("event %d: %v", r.ID, fault))
		}
	}
	switch faulty := grants.describe("recent grant"); {
	case faulty == "":
	case slices.ContainsFunc(others, func(older *meter.State) bool { return older.Grants == m.Grants }):
		p.warn("grants", "it would skip %s", faulty) // A node only rejects what the oldest balance of a topic can't count.
	default:
		p.Rejects = strings.TrimPrefix(p.Rejects+"; and "+faulty, "; and ")
	}
	const leftOut = "the balance leaves out %s up to position %d; customers lack those amounts unless you grant them again"
	earlier := oncelog.Aggregation{Query: oncelog.Query{Topics: []string{m.Grants}, Before: *m.After + 1}}
	err := s.Runner.Run(ctx, earlier, func(t oncelog.Totals, _ iter.Seq[oncelog.Row]) error {
		if count := t.Count + t.Removed; count > 0 {
			p.warn("after", leftOut, english.Count(count, "grant"), *m.After)
		}
		return nil
	})
	if err != nil { // The warning matters more than its number.
		p.warn("after", leftOut, "any grants", *m.After)
	}
}

// rejections counts the tried events that a balance can't count.
type rejections struct {
	tried, count uint64
	example      string
}

func (r *rejections) add(example string) {
	r.count++
	r.example = cmp.Or(r.example, example)
}

func (r *rejections) describe(noun string) string {
	if r.count == 0 {
		return ""
	}
	return fmt.Sprintf("%s of %s, such as %s", english.Number(r.count), english.Count(r.tried, noun), r.example)
}

// fits has, for each topic, the warning about the event that comes closest to being counted. It's zero once an event counts.
type fits map[string]oncelog.Warning

func (f fits) add(m *meter.State, r *oncelog.Record) {
	best, isKnown := f[r.Topic]
	if isKnown && best == (oncelog.Warning{}) || !m.Topics.Match(r.Topic) {
		return
	}
	switch reading, isSelected := inspect(m, &r.Event); {
	case isSelected && meter.IsMeasured(&reading), !isKnown && excludesTopic(m.Where, r):
		f[r.Topic] = oncelog.Warning{}
	case isSelected && !reading.HasAmount:
		f[r.Topic] = oncelog.Warning{Parameter: "sum", Value: m.Sum, Detail: "none of the newest events has a number in this field"}
	case isSelected:
		field := m.By[max(reading.Missing, reading.Overlong)] // One of them is a field, and NoField is negative.
		f[r.Topic] = oncelog.Warning{Parameter: "by", Value: field, Detail: "none of the newest events can be grouped by this field"}
	case !isKnown:
		const detail = "none of the newest events would count; check the spelling, and that they have these fields"
		f[r.Topic] = oncelog.Warning{Parameter: "where", Value: strings.Join(m.Where, ", "), Detail: detail}
	}
}

// excludesTopic reports whether a condition such as topic!=batch excludes an event's topic on purpose.
func excludesTopic(where []string, r *oncelog.Record) bool {
	onTopic := slices.DeleteFunc(slices.Clone(where), func(condition string) bool { return !query.HasField(condition, "topic") })
	filter, err := query.NewFilter(onTopic, nil)
	return err == nil && !filter.Match(viewOf(r))
}

// warnOfTopics names the topics that would become free. The events of a meter's other topics would hide that.
func (p *preview) warnOfTopics(had, has fits, isNew bool) {
	const maxWarnings = 20
	// A new meter may count rare errors, so a topic without a match only stands out if another topic has one.
	expectsMatch := !isNew || slices.Contains(slices.Collect(maps.Values(has)), oncelog.Warning{})
	whole := slices.Clone(p.Warnings)
	for _, topic := range slices.Sorted(maps.Keys(has)) {
		w := has[topic]
		isSaid := slices.ContainsFunc(whole, func(said oncelog.Warning) bool { return said.Parameter == w.Parameter && said.Value == w.Value })
		if w.Detail == "" || w == had[topic] || isSaid || w.Parameter == "where" && !expectsMatch || len(p.Warnings) >= maxWarnings {
			continue
		}
		w.Code = oncelog.WarnDoubtful
		w.Detail = "in the topic " + topic + ", " + w.Detail
		p.Warnings = append(p.Warnings, w)
	}
}
