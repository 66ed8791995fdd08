package preview

import (
	"context"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/ruleset"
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

// Followed returns the rule that a new rule takes its topics from: its earlier version, or a more general rule.
func Followed(rules []oncelog.RetentionRule, rule oncelog.RetentionRule) oncelog.RetentionRule {
	patterns := slices.DeleteFunc(slices.Clone(rules), func(r oncelog.RetentionRule) bool { return r.Literal })
	return ruleset.Finder(patterns)(rule.Topic)
}

// Tightens reports whether a new rule keeps less of anything than its topics keep under the current rules.
func Tightens(rules []oncelog.RetentionRule, rule oncelog.RetentionRule) bool {
	// A literal rule only covers one topic of the prefix that replaces it, so both comparisons count there.
	return keepsLess(Followed(rules, rule), rule) || keepsLess(ruleset.Finder(rules)(rule.Topic), rule)
}

func keepsLess(from, to oncelog.RetentionRule) bool {
	return IsTighter(from.MaxAge, to.MaxAge) || IsTighter(from.MaxEvents, to.MaxEvents) ||
		IsTighter(from.MaxBytes, to.MaxBytes) || IsTighter(from.KeepKeys, to.KeepKeys)
}

// IsTighter reports whether a limit is lower than it was. 0 means no limit.
func IsTighter[N ~int | ~int64 | ~uint64](from, to N) bool {
	return to != 0 && (from == 0 || to < from)
}

// Rule returns the topics that exceed a rule. ruleOf finds a topic's rule once all new rules are set.
func Rule(
	ctx context.Context, log *client.Client, rule oncelog.RetentionRule, ruleOf func(string) oncelog.RetentionRule,
) ([]Excess, error) {
	stats, err := log.Stats(ctx, oncelog.Linearizable)
	if err != nil {
		return nil, err
	}
	old, err := countOld(ctx, log, rule)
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
func countOld(ctx context.Context, log *client.Client, rule oncelog.RetentionRule) (map[string]uint64, error) {
	old := make(map[string]uint64)
	if rule.MaxAge == 0 {
		return old, nil
	}
	young, err := log.RetentionCutoff(ctx, rule.MaxAge)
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
