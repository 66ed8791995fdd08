package preview

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/ruleset"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// RulePlan is what a retention rule would do. It's a loss if it keeps less of anything, even if it removes nothing yet.
type RulePlan struct {
	Plan
	// ExpiresKeys means that keys could expire sooner.
	ExpiresKeys bool
	// Topics lists the topics that would lose events now, unless counting has failed with Err.
	Topics []Excess
	Err    error
	// Notes explain keep-keys.
	Notes []string

	topic string
}

// Excess is how many events of a topic exceed a retention rule.
type Excess struct {
	Topic    string `json:"topic"`
	Retained uint64 `json:"retained"`
	Events   uint64 `json:"would_remove"`
}

// NameKey is the key of the warning that a rule matches no topic.
const NameKey = "name"

// Rule plans a retention rule. together are the rules that are set along with it, and may include it. A rule may be urgent,
// so the caller can limit the time with ctx, and still gets a plan.
func (c *Cluster) Rule(ctx context.Context, rule oncelog.RetentionRule, together ...oncelog.RetentionRule) RulePlan {
	current := inForce(c.Rules)
	p := RulePlan{Topics: []Excess{}, topic: rule.Topic}
	p.Loss = Tightens(current, rule)
	p.ExpiresKeys = Tightens(current, oncelog.RetentionRule{Topic: rule.Topic, KeepKeys: rule.KeepKeys})
	// A deployment may repeat a rule.
	if doubt := DoubtName(rule, c.Stats.Topics); doubt != "" && !slices.Contains(c.Rules, rule) {
		p.warn(NameKey, "%s", doubt)
	}
	if rule.Forever {
		return p
	}
	ruleOf := ruleset.Finder(RulesWith(c.Rules, append(slices.Clip(together), rule)))
	p.Topics, p.Err = c.excessOf(ctx, rule, ruleOf)
	for _, m := range c.Meters {
		if m.IsBalance() && reaches(rule, ruleOf, m.AllTopics()) {
			p.Warnings = append(p.Warnings, aboutHistories(m))
		}
	}
	if rule.KeepKeys > 0 {
		c.planKeys(ctx, &p, rule, ruleOf)
	}
	return p
}

// Effect describes what happens to the stored events, after a verb such as "removes" or "would remove".
func (p RulePlan) Effect(verb string) string {
	const most = 50
	var events uint64
	var parts []string
	for _, t := range p.Topics {
		events += t.Events
		parts = append(parts, english.Number(t.Events)+" of "+t.Topic)
	}
	if len(parts) > most {
		parts = append(parts[:most], "and some of "+english.Count(len(parts)-most, "other topic"))
	}
	effect := verb + " about " + english.Count(events, "event") + " now"
	switch {
	case p.Err != nil:
		return fmt.Sprintf("may remove events now, but counting them has failed (%v)", p.Err)
	case events == 0:
		return verb + " no events now"
	case len(p.Topics) == 1 && p.Topics[0].Topic == p.topic:
		return effect
	}
	return effect + ": " + strings.Join(parts, ", ")
}

// DoubtName returns a warning if a rule matches no topic, because a misspelled name leaves its topic to a more general rule.
// It returns "" for a cluster without topics.
func DoubtName(rule oncelog.RetentionRule, topics []oncelog.TopicStats) string {
	names := cli.NamesOf(topics, cli.TopicName)
	if len(names) == 0 || rule.Topic == "" || slices.ContainsFunc(names, oncelog.TopicPatterns{rule.Topic}.Match) {
		return ""
	}
	if meant := query.Closest(rule.Topic, names); meant != "" {
		return "the rule matches no topic; did you mean " + meant + "?"
	}
	return "the rule matches no topic; check its name, unless the topic comes later"
}

func aboutHistories(balance oncelog.MeterStatus) (w Warning) {
	w.Detail = "once the rule removes events of the balance " + balance.Name + ", its amounts and statements remain, " +
		"but it can't be rebuilt, and their customers only have a partial history"
	if !balance.Protected {
		w.Unprotected = balance.Name
	}
	return w
}

// inForce returns the rules as they work now. A paused rule keeps everything.
func inForce(rules []oncelog.RetentionRule) []oncelog.RetentionRule {
	rules = slices.Clone(rules)
	for i, r := range rules {
		if r.Resting {
			rules[i] = oncelog.RetentionRule{Topic: r.Topic, Literal: r.Literal, Forever: true}
		}
	}
	return rules
}

// RulesWith returns the rules once some new ones are set, by topic.
func RulesWith(rules, added []oncelog.RetentionRule) []oncelog.RetentionRule {
	byTopic := make(map[string]oncelog.RetentionRule)
	for _, r := range slices.Concat(rules, added) {
		byTopic[r.Topic] = r
	}
	return slices.SortedFunc(maps.Values(byTopic), func(a, b oncelog.RetentionRule) int { return strings.Compare(a.Topic, b.Topic) })
}

// reaches reports whether a rule covers one of some topics or prefixes, or lies within such a prefix.
func reaches(rule oncelog.RetentionRule, ruleOf func(string) oncelog.RetentionRule, topics oncelog.TopicPatterns) bool {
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

// excessOf returns the topics that exceed a rule. ruleOf finds a topic's rule once all new rules are set.
func (c *Cluster) excessOf(ctx context.Context, rule oncelog.RetentionRule, ruleOf func(string) oncelog.RetentionRule) ([]Excess, error) {
	if c.StatsErr != nil {
		return nil, c.StatsErr
	}
	old, err := countOld(ctx, c.Log, rule)
	if err != nil {
		return nil, err
	}
	all := []Excess{}
	for _, t := range c.Stats.Topics {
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
