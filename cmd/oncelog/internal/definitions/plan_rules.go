package definitions

import (
	"cmp"
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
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
	p.Problems = append(p.Problems, r.blame(query.CheckRuleMinutes(maxAge, keepKeys))...)
}

func (f *File) wantedRules() (all []oncelog.RetentionRule) {
	for _, r := range f.rules {
		all = append(all, r.want)
	}
	return all
}

// tryRules adds the warnings about the file's rules, and how many events a tighter one removes now.
// No decision depends on the number, and a rule may be urgent, so counting has a time limit and may fail.
func (p *Plan) tryRules(ctx context.Context, cluster *preview.Cluster) {
	ctx, cancel := context.WithTimeout(ctx, cli.MaxCounting)
	defer cancel()
	all := p.file.wantedRules()
	anyTightens := p.count(func(s Step) bool { return s.Kind == kindRule && s.Loss }) > 0
	for _, r := range p.file.rules {
		step := stepOf[oncelog.RetentionRule](p, r.name)
		if step == nil {
			// An existing exception with a misspelled name doesn't protect its topic from the tighter rule.
			if doubt := preview.DoubtName(r.want, cluster.Stats.Topics); anyTightens && doubt != "" {
				p.warn(r.table, "", "%s", doubt)
			}
			continue
		}
		plan := cluster.Rule(ctx, r.want, all...)
		p.addWarnings(r.table, plan.Warnings)
		if step.Loss {
			step.Detail += ", " + plan.Effect("removes")
		}
	}
}
