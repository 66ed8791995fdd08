package definitions

import "github.com/oncelog/oncelog"

// protectKey is a key of a meter's table. It isn't among the meterKeys, because it's no part of a definition.
const protectKey = "protect"

// planChange changes what an existing meter reads, and the protection of any meter. It's a late step, because a meter
// can't be changed while it counts. It must follow the thresholds, which can free a topic that has had notices.
func (p *Plan) planChange(m listed[oncelog.Meter]) {
	has := p.state.meter(m.name)
	if has == nil {
		has = &oncelog.MeterStatus{Meter: m.want} // as an earlier step creates it
	}
	want := revised(has.Meter, m.want)
	changed := differences(meterKeys, definitionOf(has.Meter), definitionOf(want))
	step := Step{Action: Change, Loss: len(changed) > 0, isLate: true}
	var change oncelog.MeterChange
	for _, d := range changed {
		switch d.key {
		case "topic":
			change.Topics = want.Topics
		case "where":
			change.Where = want.Where
		case "alias":
			change.Aliases = want.Aliases
		}
	}
	if protect, isListed := m.values[protectKey].(bool); isListed && protect != has.Protected {
		change.Protected = &protect
		changed = append(changed, differences(protectionKeys, has.Protected, protect)...)
		step.Loss = step.Loss || !protect
	}
	if len(changed) == 0 {
		return
	}
	step.Detail = describe(changed)
	step.sets = change
	p.add(m.table, step)
	p.needAdmin(m.table, changed[0].key)
}

func protectionKeys(protect *bool) []key { return []key{{name: protectKey, field: protect}} }

// revised returns a meter with the topics, conditions and aliases of a file. A list that the file omits stays.
func revised(has, want oncelog.Meter) oncelog.Meter {
	has.Topics = want.Topics
	if want.Where != nil {
		has.Where = want.Where
	}
	if want.Aliases != nil {
		has.Aliases = want.Aliases
	}
	return has
}

// listOmittedRevision lists the conditions, aliases and protection that only the cluster has for a meter.
func (p *Plan) listOmittedRevision(m listed[oncelog.Meter], has *oncelog.MeterStatus) {
	set := oncelog.Meter{Where: has.Where, Aliases: has.Aliases}
	for _, d := range differences(meterKeys, oncelog.Meter{}, set) {
		if m.values[d.key] == nil {
			p.add(m.table, Step{Action: Leave, Detail: d.key + " " + d.to + " isn't in the file"})
			// Whoever has deleted the line expects other charges, so this must not pass for a match.
			p.warn(m.table, "", "%s %s still applies, although the file omits it; list it, or write %[1]s = [] to remove it", d.key, d.to)
			p.CountsDifferently = true
		}
	}
	if has.Protected && m.values[protectKey] == nil {
		p.add(m.table, Step{Action: Leave, Detail: "its protection isn't in the file"})
	}
}
