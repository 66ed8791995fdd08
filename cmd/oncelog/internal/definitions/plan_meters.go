package definitions

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/english"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// newKeep is the keep of an existing meter.
type newKeep string

func (p *Plan) planMeters() {
	// A balance without a position must be the first one with its grants, wherever the file lists it.
	for _, hasPosition := range []bool{false, true} {
		for _, m := range p.file.meters {
			if hasPosition == (m.want.After != nil) {
				p.planMeter(m)
			}
		}
	}
}

func (p *Plan) planMeter(m listed[oncelog.Meter]) {
	has := p.state.meter(m.name)
	if has == nil {
		p.planNewMeter(m)
		return
	}
	switch changed := differences(meterKeys, definitionOf(has.Meter), definitionOf(m.want)); {
	case len(changed) > 0:
		remedy := "add a second meter with a new name"
		if removed := p.state.removed[m.name]; removed > 0 {
			remedy += ", which would lack " + english.Count(removed, "event") + " that retention has removed"
		}
		p.refuse(m.table, changed[0].key, "a meter's definition can't change (%s); %s", describe(changed), remedy)
	case has.Failure != "":
		p.refuse(m.table, "", "%s", has.Failure)
	case !has.Ready:
		p.add(m.table, Step{Action: Wait, Detail: "is still counting stored events"})
	}
}

// definitionOf returns the part of a valid meter that never changes, in one spelling.
func definitionOf(m oncelog.Meter) oncelog.Meter {
	m.Topics = asSet(m.Topics)
	m.Where = asSet(query.Canonical(m.Where))
	m.Window, _ = query.MeterWindow(m.Window)
	if zone, err := query.LoadZone(m.Zone); err == nil {
		m.Zone = zone.String()
	}
	m.Keep, m.After = "", nil
	return m
}

func (p *Plan) planNewMeter(m listed[oncelog.Meter]) {
	p.Problems = append(p.Problems, m.blame(checkMeter(m.want, true))...)
	p.doubtKeep(m)
	if m.want.IsBalance() {
		p.checkNewBalance(m)
	}
	var stored uint64
	for _, t := range p.state.stats.Topics {
		if m.want.AllTopics().Match(t.Topic) {
			stored += t.Retained
		}
	}
	step := Step{Action: Create, sets: m.want}
	switch {
	case stored == 0:
	case !m.want.IsBalance():
		step.Detail = "counts " + english.Count(stored, "stored event")
	case m.want.After == nil:
		step.Detail = "only counts new events"
	default:
		step.Detail = fmt.Sprintf("counts the stored events after position %d", *m.want.After)
	}
	if removed := p.state.removed[m.name]; removed > 0 && !m.want.IsBalance() {
		p.warn(m.table, "", "it will lack %s that retention has removed", english.Count(removed, "event"))
	}
	p.add(m.table, step)
}

// tryMeters warns of the fields of new meters that no recent event has, because a definition can't be corrected later.
func (p *Plan) tryMeters(ctx context.Context, log *client.Client) {
	for _, m := range p.file.meters {
		if p.state.meter(m.name) != nil {
			continue
		}
		for _, w := range preview.Meter(ctx, log, &m.want, p.state.stats.Unique) {
			p.warn(m.table, w.Parameter, "%s", w)
		}
	}
}

// plannedMeters returns the meters that exist after the steps so far.
func (p *Plan) plannedMeters() (all []oncelog.Meter) {
	for _, m := range p.state.meters {
		all = append(all, m.Meter)
	}
	for _, s := range p.Steps {
		if m, ok := s.sets.(oncelog.Meter); ok {
			all = append(all, m)
		}
	}
	return all
}

// planKeep changes the keep of an existing meter. A new meter gets its keep when it's created, and has no rows to lose.
func (p *Plan) planKeep(m listed[oncelog.Meter]) {
	has := p.state.meter(m.name)
	if has == nil || m.want.Keep == "" || keepOf(has.Meter) == keepOf(m.want) {
		return
	}
	p.needAdmin(m.table, "keep")
	p.needNoPause(m.table, "keep")
	p.doubtKeep(m)
	step := Step{Action: Change, Loss: isTighter(keepOf(has.Meter), keepOf(m.want)), sets: newKeep(m.want.Keep), isLate: true}
	step.Detail = fmt.Sprintf("keep %s to %s", cmp.Or(has.Keep, oncelog.KeepForever), m.want.Keep)
	if step.Loss {
		step.Detail += ", removes older rows"
	}
	p.add(m.table, step)
}

// listOmitted lists the keeps and the thresholds that only the cluster has for the file's meters.
func (p *Plan) listOmitted() {
	for _, m := range p.file.meters {
		has := p.state.meter(m.name)
		if has == nil {
			continue
		}
		if has.Keep != "" && m.want.Keep == "" {
			p.add(m.table, Step{Action: Leave, Detail: "its keep of " + has.Keep + " isn't in the file"})
		}
		if !has.Thresholds.IsZero() && m.values[thresholdsKey] == nil {
			p.add(m.table, Step{Action: Leave, Detail: "its thresholds aren't in the file"})
			p.mentionOldRules(m.table)
		}
	}
}

// keepOf returns how long a valid meter keeps its rows, or 0 for forever.
func keepOf(m oncelog.Meter) time.Duration {
	keep, _ := query.ParseDuration(m.Keep)
	return keep
}

// doubtKeep warns about a keep in minutes, unless the windows are shorter than a day.
func (p *Plan) doubtKeep(m listed[oncelog.Meter]) {
	p.doubtMinutes(m.table, "keep", !cli.HasShortWindows(&m.want))
}
