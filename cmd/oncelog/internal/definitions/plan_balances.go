package definitions

import (
	"slices"

	"github.com/oncelog/oncelog"
)

// checkNewBalance finds the reasons for which a node would reject a balance.
func (p *Plan) checkNewBalance(m listed[oncelog.Meter]) {
	remedy := "choose a new topic, or add after = 0 to build the balance from all stored events"
	otherPosition := "write after = 0 for all events"
	if p.state.hasRemovedFrom(m.want.AllTopics()) {
		const why = "the balance can't count all events, because retention has removed some"
		remedy = "choose a new topic; " + why
		otherPosition = "choose an earlier position, but not 0: " + why
	}
	grants := m.want.Grants
	topic := find(p.state.stats.Topics, func(t oncelog.TopicStats) bool { return t.Topic == grants })
	switch {
	case slices.ContainsFunc(p.state.meters, func(other oncelog.MeterStatus) bool { return other.Thresholds.Notices == grants }):
		p.refuse(m.table, "grants", "a meter stores its notices in the topic %q; choose a new topic", grants)
	case topic != nil && !topic.KeyHorizon.IsZero():
		p.refuse(m.table, "grants", "keys of the topic %q have expired, so a grant could count twice; choose a new topic", grants)
	case m.want.After != nil && p.state.removed[m.name] > 0:
		p.refuse(m.table, "after", "retention has removed some of its events after position %d; "+
			"choose a later position, or leave after out and choose a new topic for the grants", *m.want.After)
	case m.want.After != nil:
		p.needPosition(m.table, *m.want.After, otherPosition)
	case p.hasGrantsIn(grants):
		p.refuse(m.table, "grants", "another balance gets its grants from the topic %q; %s", grants, remedy)
	case topic != nil:
		p.refuse(m.table, "grants", "the topic %q has already had events; %s", grants, remedy)
	}
}

func (p *Plan) hasGrantsIn(topic string) bool {
	return slices.ContainsFunc(p.plannedMeters(), func(m oncelog.MeterStatus) bool { return m.Grants == topic })
}
