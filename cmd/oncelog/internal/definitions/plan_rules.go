package definitions

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/ruleset"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// maxRules is raftfsm.MaxRules, which clients can't import.
const maxRules = 1000

func ruleName(r oncelog.RetentionRule) string { return cmp.Or(r.Topic, defaultRule) }

func (p *Plan) planRule(r listed[oncelog.RetentionRule]) {
	has := find(p.state.rules, func(has oncelog.RetentionRule) bool { return has.Topic == r.want.Topic })
	if has != nil && !has.Literal && len(differences(ruleKeys, *has, r.want)) == 0 {
		return
	}
	step := Step{Action: Create, Loss: preview.Tightens(p.state.rules, r.want), sets: r.want, isLate: true}
	if has != nil {
		step.Action = Change
	}
	followed := preview.Followed(p.state.rules, r.want)
	step.Detail = cmp.Or(describe(differences(ruleKeys, followed, r.want)), "the same limits as before")
	if r.want.Forever {
		step.Detail = "keeps all events"
	}
	p.add(r.table, step)

	p.needAdmin(r.table, "")
	p.needNoPause(r.table, "")
	maxAge, _ := r.values["max-age"].(string)
	keepKeys, _ := r.values["keep-keys"].(string)
	p.Problems = append(p.Problems, r.blame(cli.CheckRuleMinutes(maxAge, keepKeys))...)
	if step.Loss {
		p.warnOfMeters(r)
	}
}

// doubtRuleNames warns of the file's rules that match no topic, because a misspelled name leaves its topic to a more general
// rule. It's silent for a cluster without topics, and for an existing rule unless another rule gets tighter.
func (p *Plan) doubtRuleNames() {
	topics := cli.NamesOf(p.state.stats.Topics, func(t oncelog.TopicStats) string { return t.Topic })
	for _, r := range p.file.rules {
		matters := func(s Step) bool { return s.Kind == kindRule && s.sets != nil && (s.Loss || s.Name == r.name) }
		if len(topics) == 0 || p.count(matters) == 0 || slices.ContainsFunc(topics, oncelog.TopicPatterns{r.name}.Match) {
			continue
		}
		advice := "check its name, unless the topic comes later"
		if meant := query.Closest(r.name, topics); meant != "" {
			advice = "did you mean " + meant + "?"
		}
		p.warn(r.table, "", "it matches no topic; %s", advice)
	}
}

// warnOfMeters names the meters that a tighter rule affects.
func (p *Plan) warnOfMeters(r listed[oncelog.RetentionRule]) {
	ruleOf := p.finalRules()
	var counting []string
	for _, m := range p.plannedMeters() {
		if m.IsBalance() && preview.Reaches(r.want, ruleOf, m.AllTopics()) {
			advice := "; prevent its removal with protect = true"
			if p.willBeProtected(m.Name) {
				advice = ""
			}
			p.warn(r.table, "", "once it removes events of the balance %s, that balance can't be rebuilt, "+
				"and its histories are partial%s", m.Name, advice)
		}
		if preview.Reaches(r.want, ruleOf, m.Topics) {
			counting = append(counting, m.Name)
		}
	}
	if r.want.KeepKeys > 0 && len(counting) > 0 {
		p.warn(r.table, "keep-keys", "after keep-keys, a retry with a new timestamp counts twice in %s", strings.Join(counting, ", "))
	}
}

// finalRules returns what finds a topic's rule once the whole file is applied.
func (p *Plan) finalRules() func(topic string) oncelog.RetentionRule {
	return ruleset.Finder(p.finalRuleList())
}

// finalRuleList returns the rules once the whole file is applied, by topic.
func (p *Plan) finalRuleList() []oncelog.RetentionRule {
	byTopic := make(map[string]oncelog.RetentionRule)
	for _, r := range p.state.rules {
		byTopic[r.Topic] = r
	}
	for _, r := range p.file.rules {
		byTopic[r.want.Topic] = r.want
	}
	return slices.SortedFunc(maps.Values(byTopic), func(a, b oncelog.RetentionRule) int { return cmp.Compare(a.Topic, b.Topic) })
}

// tryRules adds how many events of each topic a tighter rule removes now.
// No decision depends on the number, and a rule may be urgent, so counting has a time limit and may fail.
func (p *Plan) tryRules(ctx context.Context, log *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, cli.MaxCounting)
	defer cancel()
	ruleOf := p.finalRules()
	for i := range p.Steps {
		step := &p.Steps[i]
		rule, ok := step.sets.(oncelog.RetentionRule)
		if !ok || !step.Loss {
			continue
		}
		topics, err := preview.Rule(ctx, log, rule, ruleOf)
		var events uint64
		for _, t := range topics {
			events += t.Events
		}
		switch {
		case err != nil:
			step.Detail += fmt.Sprintf(", may remove events now (counting them has failed: %v)", err)
		case events > 0:
			step.Detail += ", removes about " + english.Count(events, "event") + " now" + listTopics(rule, topics)
		default:
			step.Detail += ", removes no events now"
		}
	}
	p.warnOfPinnedKeys(ctx, log)
}

// warnOfPinnedKeys names the dates that will keep the new rules from letting existing keys expire.
func (p *Plan) warnOfPinnedKeys(ctx context.Context, log *client.Client) {
	ruleOf := p.finalRules()
	for _, r := range p.file.rules {
		if !slices.ContainsFunc(p.Steps, func(s Step) bool { return s.sets == r.want }) {
			continue
		}
		if warning := preview.PinnedKeys(ctx, log, r.want, ruleOf); warning != "" {
			p.warn(r.table, "keep-keys", "%s", warning)
		}
	}
}

// listTopics names the topics that lose events, unless the rule's own name says it all.
func listTopics(rule oncelog.RetentionRule, topics []preview.Excess) string {
	const most = 50
	if len(topics) == 1 && topics[0].Topic == rule.Topic {
		return ""
	}
	var parts []string
	for _, t := range topics[:min(len(topics), most)] {
		parts = append(parts, english.Number(t.Events)+" of "+t.Topic)
	}
	if len(topics) > most {
		parts = append(parts, "and some of "+english.Count(len(topics)-most, "other topic"))
	}
	return ": " + strings.Join(parts, ", ")
}
