package definitions

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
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
	return slices.ContainsFunc(p.plannedMeters(), func(m oncelog.Meter) bool { return m.Grants == topic })
}

// tryBalances compares each new balance with the stored events of its topic of grants.
func (p *Plan) tryBalances(ctx context.Context, log *client.Client) error {
	for _, m := range p.file.meters {
		step := find(p.Steps, func(s Step) bool { return s.Kind == kindMeter && s.Name == m.name && s.Action == Create })
		// Without a position, the topic is new. After a problem, the definition may be invalid.
		if step == nil || m.want.After == nil || len(p.Problems) > 0 {
			continue
		}
		grants, err := preview.Grants(ctx, log, &m.want, p.state.stats.Topics)
		if err != nil {
			return fmt.Errorf("trying the grants of %s: %w", m.name, err)
		}
		if grants.LeftOut != "" {
			p.warn(m.table, "after", "%s", grants.LeftOut)
		}
		if grants.Faulty == "" {
			continue
		}
		// A node only rejects what the oldest balance of a topic can't count.
		if oldest := find(p.plannedMeters(), func(o oncelog.Meter) bool { return o.Grants == m.want.Grants }); oldest.Name != m.name {
			p.warn(m.table, "grants", "it would skip %s", grants.Faulty)
			continue
		}
		step.Loss = true
		step.Detail += ", rejects " + grants.Faulty
	}
	return nil
}
