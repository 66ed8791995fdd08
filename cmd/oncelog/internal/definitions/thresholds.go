package definitions

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// thresholdsKey names the table within a meter's table.
const thresholdsKey = "thresholds"

// addThresholds adds the table of thresholds within a valid meter's table.
func (f *File) addThresholds(m listed[oncelog.Meter], values map[string]any) Problems {
	t := table{thresholdsKey, m.name, m.place.of(thresholdsKey), values}
	var want oncelog.Thresholds
	var off bool
	if problems := t.fill(append(thresholdKeys(&want), key{name: "off", field: &off})); problems != nil {
		return problems
	}
	if off && !want.IsZero() {
		return Problems{t.problem("off", "off removes the thresholds, so leave the other keys out")}
	}
	var err error
	if !off {
		want, err = meter.NormalizeThresholds(&m.want, want)
	}
	f.thresholds = append(f.thresholds, listed[oncelog.Thresholds]{t, want})
	return t.blame(err)
}

func (p *Plan) planThresholds() {
	watched := make(map[string]oncelog.Thresholds)
	for _, m := range p.state.meters {
		if !m.Thresholds.IsZero() {
			watched[m.Name] = m.Thresholds
		}
	}
	// Removals come first, because they make room for the thresholds of other meters.
	for _, t := range p.file.thresholds {
		if t.want.IsZero() && !watched[t.name].IsZero() {
			delete(watched, t.name)
			p.needAdmin(t.table, "")
			p.add(t.table, Step{Action: Change, Detail: "off", sets: t.want, isLate: true})
		}
	}
	for _, t := range p.file.thresholds {
		has := watched[t.name]
		if has.Equal(t.want) {
			p.mentionOldRules(t.table)
			continue
		}
		watched[t.name] = t.want
		step := Step{Action: Change, Detail: describe(differences(thresholdKeys, has, t.want)), sets: t.want, isLate: true}
		if has.IsZero() {
			step.Action = Create
		}
		step.Detail += p.noteOnRules(t.name)
		p.add(t.table, step)

		p.needAdmin(t.table, "")
		if has.IsZero() && len(watched) > oncelog.MaxMetersWithThresholds {
			p.refuse(t.table, "", "only %d meters can have thresholds; remove another meter's with off = true",
				oncelog.MaxMetersWithThresholds)
		}
		if percent := t.want.Percent; len(percent) > 0 && strings.HasPrefix(percent[0], "0.") {
			p.warn(t.table, "percent", "%s means less than 1%%; for 80%%, write 80", percent[0])
		}
		if p.hasGrantsIn(t.want.Notices) {
			p.refuse(t.table, "notices", "the topic %q has a balance's grants; choose another topic", t.want.Notices)
		}
	}
}

// mentionOldRules warns if a balance keeps thresholds with the old rules. That isn't a difference, because a file
// can't choose the rules.
func (p *Plan) mentionOldRules(t table) {
	if has := p.state.meter(t.name); has != nil && has.HasOldRules() {
		p.warn(t, "", "its notices follow %s %s", cli.OldRules, cli.NewRulesCommand(t.name))
	}
}

// noteOnRules tells the user if changed thresholds switch a balance from the old rules to the new ones.
func (p *Plan) noteOnRules(name string) string {
	if has := p.state.meter(name); has != nil && has.HasOldRules() {
		return ", with the new rules"
	}
	return ""
}

func (p *Plan) hasGrantsIn(topic string) bool {
	return slices.ContainsFunc(p.plannedMeters(), func(m oncelog.MeterStatus) bool { return m.Grants == topic })
}
