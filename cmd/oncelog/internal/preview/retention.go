package preview

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
)

// Excess is how many events of a topic exceed a retention rule.
type Excess struct {
	Topic    string `json:"topic"`
	Retained uint64 `json:"retained"`
	Events   uint64 `json:"would_remove"`
}

// Reaches reports whether a rule covers one of some topics or prefixes, or lies within such a prefix.
func Reaches(rule oncelog.RetentionRule, ruleOf func(string) oncelog.RetentionRule, topics oncelog.TopicPatterns) bool {
	return slices.ContainsFunc(topics, func(topic string) bool { return ruleOf(topic) == rule }) || topics.Match(rule.Topic)
}

// Rule returns the topics that exceed a rule. ruleOf finds a topic's rule once all new rules are set.
func Rule(
	ctx context.Context, log *client.Client, rule oncelog.RetentionRule, ruleOf func(string) oncelog.RetentionRule,
) ([]Excess, error) {
	stats, err := log.Stats(ctx, oncelog.Linearizable)
	if err != nil {
		return nil, err
	}
	old, err := countOld(ctx, log, rule, stats.Unique)
	if err != nil {
		return nil, err
	}
	all := []Excess{}
	for _, t := range stats.Topics {
		if ruleOf(t.Topic) != rule {
			continue
		}
		events := old[t.Topic]
		if rule.MaxEvents > 0 && t.Retained > rule.MaxEvents {
			events = max(events, t.Retained-rule.MaxEvents)
		}
		if rule.MaxBytes > 0 && t.Bytes > rule.MaxBytes { // as if all events had the same size
			events = max(events, uint64(float64(t.Retained)*float64(t.Bytes-rule.MaxBytes)/float64(t.Bytes)))
		}
		if events > 0 {
			all = append(all, Excess{t.Topic, t.Retained, events})
		}
	}
	return all, nil
}

// countOld returns how many events of each topic are older than a rule allows.
func countOld(
	ctx context.Context, log *client.Client, rule oncelog.RetentionRule, newest uint64,
) (map[string]uint64, error) {
	old := make(map[string]uint64)
	if rule.MaxAge == 0 {
		return old, nil
	}
	young, err := log.RetentionCutoff(ctx, rule.MaxAge)
	if errors.Is(err, oncelog.ErrNotFound) { // an earlier version, for which the clock gives an upper bound
		young, err = FirstStoredSince(ctx, log, time.Now().Add(-rule.MaxAge), newest)
	}
	if err != nil {
		return nil, err
	}
	a := oncelog.Aggregation{Query: oncelog.Query{Before: young}, By: []string{"topic"}}
	if rule.Topic != "" {
		a.Allowed = oncelog.TopicPatterns{rule.Topic}
	}
	totals, err := log.Aggregate(ctx, a, oncelog.Linearizable)
	for _, row := range totals.Rows {
		old[row.By[0].Text] = row.Count
	}
	return old, err
}

// FirstStoredSince returns the position that separates the events stored before a time from the
// others. It uses a binary search, because processed_at grows with the position.
func FirstStoredSince(ctx context.Context, log *client.Client, since time.Time, newest uint64) (uint64, error) {
	low, high := uint64(1), newest+1
	for low < high {
		middle, isOld := low+(high-low)/2, true // retention removes the oldest events, so a gap counts as old
		last := oncelog.Query{Before: middle + 1, Order: oncelog.ByIDDescending, Limit: 1}
		err := cli.EachEvent(log.Events(ctx, last, oncelog.Linearizable), func(r *oncelog.Record) error {
			isOld = r.ProcessedAt.Before(since)
			return nil
		})
		switch {
		case err != nil:
			return 0, err
		case isOld:
			low = middle + 1
		default:
			high = middle
		}
	}
	return low, nil
}
