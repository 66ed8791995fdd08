package definitions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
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
	switch changed := differences(meterKeys, fixedPartOf(has.Meter), fixedPartOf(m.want)); {
	case len(changed) > 0:
		remedy := "add a second meter with a new name"
		if removed := p.state.removedFrom(m.want.AllTopics()); removed > 0 {
			remedy += ", which would lack " + english.Count(removed, "event") + " that the log no longer has"
		}
		p.refuse(m.table, changed[0].key, "a meter's %s can't change (%s); %s", changed[0].key, describe(changed), remedy)
	case has.Failure != "":
		p.refuse(m.table, "", "%s", has.Failure)
	case !has.Ready:
		p.add(m.table, Step{Action: Wait, Detail: "is still counting stored events"})
	}
}

// fixedPartOf returns the part of a valid meter that never changes.
func fixedPartOf(m oncelog.Meter) oncelog.Meter {
	m.Topics, m.Where, m.Aliases = nil, nil, nil
	return definitionOf(m)
}

// definitionOf returns a valid meter without its keep and position, in one spelling. The order of its aliases matters.
func definitionOf(m oncelog.Meter) oncelog.Meter {
	m = query.Unquoted(m)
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
	p.checkKeep(m)
	// A dry run only knows the balances that exist.
	sharesGrants := func(other oncelog.MeterStatus) bool { return other.Grants == m.want.Grants }
	if m.want.IsBalance() && m.want.After == nil && slices.ContainsFunc(p.plannedMeters()[len(p.state.meters):], sharesGrants) {
		p.refuse(m.table, "grants", "another balance of the file gets its grants from the topic %q; "+
			"choose a new topic, or add after = 0 to build the balance from all stored events", m.want.Grants)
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
	p.add(m.table, step)
}

// tryMeter adds the result of the node's dry run of a new or changed meter.
func (p *Plan) tryMeter(ctx context.Context, cluster *preview.Cluster, m listed[oncelog.Meter]) error {
	var tried oncelog.MeterPreview
	var from oncelog.TopicPatterns
	var err error
	step, has := stepOf[oncelog.MeterChange](p, m.name), p.state.meter(m.name)
	switch {
	case has == nil:
		step = stepOf[oncelog.Meter](p, m.name)
		tried, err = preview.EvenIfOutdated(cluster.Log.PreviewMeter(ctx, m.want))
	case step == nil || !p.state.may(access.Admin): // The missing right is a problem already.
		return nil
	case stepOf[oncelog.Thresholds](p, m.name) != nil && !has.Thresholds.IsZero() && m.want.Topics.Match(has.Thresholds.Notices):
		p.warn(m.table, "topic", "the change can't be checked in advance, because the meter's notices must first leave their topic")
		return nil
	default:
		from = has.Topics
		tried, err = preview.EvenIfOutdated(cluster.Log.PreviewMeterChange(ctx, m.name, step.sets.(oncelog.MeterChange)))
	}
	if errors.Is(err, oncelog.ErrInvalid) || errors.Is(err, oncelog.ErrRefused) {
		p.Problems = append(p.Problems, m.blame(err)...)
		return nil
	}
	if err != nil {
		return fmt.Errorf("trying the meter %s: %w", m.name, err)
	}
	plan := cluster.Meter(tried, from, m.want.Topics)
	p.addWarnings(m.table, plan.Warnings)
	if plan.Loss {
		step.Loss = true
		step.Detail = strings.TrimPrefix(step.Detail+", rejects "+tried.Rejects, ", ")
	}
	return nil
}

// plannedMeters returns the meters that exist after the steps so far, with the topics and the protection that they have then.
func (p *Plan) plannedMeters() []oncelog.MeterStatus {
	all := slices.Clone(p.state.meters)
	for _, s := range p.Steps {
		switch value := s.sets.(type) {
		case oncelog.Meter:
			all = append(all, oncelog.MeterStatus{Meter: value})
		case oncelog.MeterChange:
			m := find(all, func(m oncelog.MeterStatus) bool { return m.Name == s.Name })
			if value.Topics != nil {
				m.Topics = value.Topics
			}
			if value.Protected != nil {
				m.Protected = *value.Protected
			}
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
	p.checkKeep(m)
	step := Step{Action: Change, Loss: preview.IsTighter(keepOf(has.Meter), keepOf(m.want)), sets: newKeep(m.want.Keep), isLate: true}
	step.Detail = fmt.Sprintf("keep %s to %s", cmp.Or(has.Keep, oncelog.KeepForever), m.want.Keep)
	p.add(m.table, step)
}

// tryKeep adds how many windows a shorter keep removes now.
func (p *Plan) tryKeep(ctx context.Context, log *client.Client, m listed[oncelog.Meter]) {
	step := stepOf[newKeep](p, m.name)
	if step == nil || !step.Loss {
		return
	}
	// The keep can only be invalid if the file changes the meter's window, which is a problem already.
	if plan, err := preview.Keep(ctx, log, p.state.meter(m.name), m.want.Keep); err == nil {
		step.Detail += ", " + plan.Effect()
	}
}

// listOmitted lists the settings that only the cluster has for the file's meters.
func (p *Plan) listOmitted() {
	for _, m := range p.file.meters {
		has := p.state.meter(m.name)
		if has == nil {
			continue
		}
		p.listOmittedRevision(m, has)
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

// checkKeep rejects minutes that were probably meant as months.
func (p *Plan) checkKeep(m listed[oncelog.Meter]) {
	p.Problems = append(p.Problems, m.blame(query.CheckKeepMinutes(&m.want, m.want.Keep))...)
}
