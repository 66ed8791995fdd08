package httpapi

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// As in [query.Review], the search for the events that a consumer selects is limited, whatever the size of the log.
const (
	selectionReach = 100_000 // positions
	selectionTime  = time.Second
)

// reviewKey returns a warning if the recent events that a consumer selects all lack its key.
func (s *Server) reviewKey(ctx context.Context, c *oncelog.Consumer) []oncelog.Warning {
	if !strings.HasPrefix(c.Key, "/payload/") {
		return nil
	}
	// A key selects a field in the same way as a group does.
	groups := oncelog.Aggregation{Query: oncelog.Query{Allowed: c.Topics}, By: []string{c.Key}}
	w, isMissing := aboutGroups(s.review(ctx, groups).Warnings())
	// A search for the selected events can take long, so it only checks a suspicion.
	if isMissing && (c.Source != "" || len(c.Where) > 0) {
		w, isMissing = s.checkSuspicion(ctx, c, groups, w)
	}
	if !isMissing {
		return nil
	}
	detail := "all events of the consumer " + c.Name + " share one lane until you replace it, because " + w.Detail
	return []oncelog.Warning{{Code: oncelog.WarnMissingKey, Parameter: "key", Value: c.Key, Detail: detail}}
}

// checkSuspicion reports whether a warning about all events of a consumer's topics also holds for the selected events.
func (s *Server) checkSuspicion(
	ctx context.Context, c *oncelog.Consumer, groups oncelog.Aggregation, suspicion oncelog.Warning,
) (_ oncelog.Warning, holds bool) {
	warnings, hasEvents := s.reviewSelected(ctx, c, groups)
	isTypo := suspicion.Code == oncelog.WarnDoubtful
	// The key can't be changed later, so a likely typo counts even before the consumer has selected an event.
	if !hasEvents {
		return suspicion, isTypo
	}
	w, holds := aboutGroups(warnings)
	// The first review has seen more events, so it can suggest a field that the second one has missed.
	if isTypo && w.Code != oncelog.WarnDoubtful {
		return suspicion, holds
	}
	w.Detail = "in a sample of the events that it selects, " + w.Detail
	return w, holds
}

// aboutGroups returns the first warning about an aggregation's groups.
func aboutGroups(warnings []oncelog.Warning) (_ oncelog.Warning, ok bool) {
	for _, w := range warnings {
		if w.Parameter == "by" {
			return w, true
		}
	}
	return oncelog.Warning{}, false
}

// reviewSelected is like review, but only looks at the events that a consumer selects.
func (s *Server) reviewSelected(ctx context.Context, c *oncelog.Consumer, a oncelog.Aggregation) (_ []oncelog.Warning, hasEvents bool) {
	ctx, cancel := context.WithTimeout(ctx, selectionTime)
	defer cancel()
	var newest uint64
	for r, err := range s.log.Events(ctx, oncelog.Query{Allowed: c.Topics, Order: oncelog.ByIDDescending, Limit: 1}, oncelog.Stale) {
		if err != nil {
			return nil, false
		}
		newest = r.ID
	}
	recent := max(newest, selectionReach) - selectionReach
	log := &selectedLog{log: s.log, consumer: c, after: recent, before: newest + 1}
	findings := query.Review(ctx, log, a, nil)
	// A consumer that is far behind may only select old events.
	if !log.hasEvents && c.Done < recent {
		log.after = c.Done
		log.before = min(c.Done+selectionReach, recent) + 1
		findings = query.Review(ctx, log, a, nil)
	}
	return findings.Warnings(), log.hasEvents
}

// selectedLog is a [query.Log] with the events between two positions that a consumer selects. It knows nothing about topics.
type selectedLog struct {
	log           Log
	consumer      *oncelog.Consumer
	after, before uint64
	// hasEvents is set once a query has found an event.
	hasEvents bool
}

func (l *selectedLog) Events(ctx context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error] {
	q.Source = l.consumer.Source
	q.Where = slices.Concat(q.Where, l.consumer.Where)
	q.After = max(q.After, l.after)
	q.Before = min(cmp.Or(q.Before, l.before), l.before)
	// Each event of a sample may need a long search, and one is enough if it has the key.
	q.Limit = 1
	return func(yield func(oncelog.Record, error) bool) {
		for r, err := range l.log.Events(ctx, q, oncelog.Stale) {
			l.hasEvents = l.hasEvents || err == nil
			if !yield(r, err) {
				return
			}
		}
	}
}

func (*selectedLog) HasTopic(string) bool { return true }

func (*selectedLog) TopicNames(oncelog.TopicPatterns, int) []string { return nil }
