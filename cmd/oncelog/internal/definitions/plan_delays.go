package definitions

import (
	"cmp"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/internal/ruleset"
)

// planDelays keeps each delay shorter than the max-age of its topics, in the file's result and after each step. The
// consumers' and the rules' steps must be in the plan.
func (p *Plan) planDelays() {
	final := preview.RulesWith(p.state.rules, p.file.wantedRules())
	for _, c := range p.file.consumers {
		var has oncelog.ConsumerSettings
		if existing := find(p.state.consumers, func(has oncelog.Consumer) bool { return has.Name == c.name }); existing != nil {
			has = existing.ConsumerSettings
		}
		want := completed(c.want, has)
		if rule, found := ruleset.Undercutting(final, &want); found {
			p.refuse(c.table, "delay", "the rule for %s would remove events before they are due; raise its max-age, or lower the delay",
				cmp.Or(rule.Topic, "all topics"))
		}
		if _, found := ruleset.Undercutting(p.state.rules, &want); found {
			p.postpone(c.table)
		}
	}
	for _, c := range p.state.consumers {
		isListed := slices.ContainsFunc(p.file.consumers, func(l listed[oncelog.ConsumerSettings]) bool { return l.name == c.Name })
		rule, found := ruleset.Undercutting(final, &c.ConsumerSettings)
		if isListed || !found {
			continue
		}
		if r := find(p.file.rules, func(r listed[oncelog.RetentionRule]) bool { return r.want == rule }); r != nil {
			p.refuse(r.table, "max-age", "it would remove events before the consumer %s gets them; raise it, or lower that consumer's delay", c.Name)
		}
	}
}

// postpone moves an object's step behind the rules.
func (p *Plan) postpone(t table) {
	i := slices.IndexFunc(p.Steps, func(s Step) bool { return s.Kind == t.kind && s.Name == t.name })
	if i < 0 {
		return
	}
	step := p.Steps[i]
	step.isLate = true
	p.Steps = append(slices.Delete(p.Steps, i, i+1), step)
}
