package metering

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// This file has the dry runs. They fail like the real requests, and otherwise name the risks that follow from the definitions.
// trial.go adds what the newest events show.

// PreviewMeter is a dry run of [Service.CreateMeter].
func (s *Service) PreviewMeter(ctx context.Context, m oncelog.Meter) (none oncelog.MeterPreview, _ error) {
	if s.findRepeated(ctx, &m) != nil {
		return none, nil
	}
	planned, warnings, err := s.planCreation(ctx, m)
	if err != nil || find(s.Store.Meters(), m.Name) != nil {
		return none, err
	}
	p := preview{Differs: true}
	if len(s.Store.TopicNames(m.Topics, 1)) > 0 { // Before the first event, every name is unknown.
		p.Warnings = warnings
	}
	p.warnOfAliases(new(oncelog.Meter), &m)
	if removed, _ := s.Store.RemovedFrom(m.Topics); removed > 0 && !m.IsBalance() {
		p.warn("topics", "the meter will lack %s that retention has removed", english.Count(removed, "event"))
	}
	if m.After != nil && s.Store.LastID() > *m.After {
		p.warn("after", "if this replaces a balance, forgotten groups whose events remain come back, "+
			"and erased events don't count; compare both balances before you switch")
	}
	s.try(ctx, &p, nil, planned)
	return oncelog.MeterPreview(p), nil
}

// PreviewChange is a dry run of [Service.ChangeMeter]. The meter needn't be ready yet.
func (s *Service) PreviewChange(ctx context.Context, name string, c oncelog.MeterChange) (none oncelog.MeterPreview, _ error) {
	m, err := s.meter(ctx, name, oncelog.Linearizable)
	if err != nil {
		return none, err
	}
	planned, warnings, err := s.planChange(ctx, m, c)
	if err != nil {
		return none, err
	}
	p := preview{Differs: planned != m.Meter}
	if planned.Plan != m.Plan { // Only a new revision has a new plan.
		p.warnOfRevision(&m.Meter.Meter, &planned.Meter)
		isOld := func(w oncelog.Warning) bool { return w.Parameter == "topics" && slices.Contains(m.Topics, w.Value) }
		p.Warnings = append(p.Warnings, slices.DeleteFunc(warnings, isOld)...)
		s.try(ctx, &p, m, planned)
	}
	return oncelog.MeterPreview(p), nil
}

type preview oncelog.MeterPreview

func (p *preview) warn(parameter, format string, args ...any) {
	p.Warnings = append(p.Warnings, oncelog.Warning{Code: oncelog.WarnDoubtful, Parameter: parameter, Detail: fmt.Sprintf(format, args...)})
}

// warnOfRevision adds each risk of a meter's change, which can lock out readers, or cost money.
func (p *preview) warnOfRevision(from, to *oncelog.Meter) {
	added := strings.Join(without(to.Topics, to.Topics.And(from.Topics)), ", ")
	if added != "" {
		p.warn("topics", `a token now needs %s too, or it gets 403 when it reads this meter, `+
			`and "oncelog erase --meters" must select it too`, added)
	}
	if added != "" && to.Sum != "" {
		p.warn("topics", "a negative amount in %s %s; unless you want refunds there, reject it with a schema", added, effectOfNegative(to))
	}
	for _, text := range without(from.Aliases, to.Aliases) {
		field, alias, _ := strings.Cut(text, "=")
		p.warn("aliases", "an event with only %s now adds nothing to %s, even if it settles a hold", alias, field)
	}
	p.warnOfAliases(from, to)
	old, now := query.Canonical(from.Where), query.Canonical(to.Where)
	for _, dropped := range without(old, now) {
		p.warn("where", "the condition %q no longer applies, because a change replaces all conditions; to keep it, list it too", dropped)
	}
	// Even dropping a condition can exclude events, because several values for one field mean "one of these".
	if len(now) > 0 && len(without(now, old))+len(without(old, now)) > 0 {
		p.warn("where", "an event that doesn't meet the new conditions is free, even if it settles a hold. "+
			"With a limit on this meter, it gets 422, or a final refusal if it's already on its way")
	}
}

// warnOfAliases adds the new risks of amounts with two names, of which schemas and conditions only read one.
func (p *preview) warnOfAliases(from, to *oncelog.Meter) {
	for _, text := range to.Aliases {
		field, alias, _ := strings.Cut(text, "=")
		conditions := query.Canonical(to.Where)
		if slices.Contains(from.Aliases, text) {
			conditions = without(conditions, query.Canonical(from.Where))
		} else if field == to.Sum {
			p.warn("aliases", "a negative amount in %s %s, and schemas ignore aliases; give it the same rule as %s",
				alias, effectOfNegative(to), field)
		}
		const format = "the condition %q ignores aliases, so an event with only %s can be free, or be counted by mistake; " +
			"use a condition on another field"
		for _, condition := range conditions {
			if query.HasField(condition, field) {
				p.warn("where", format, condition, alias)
			} else if query.HasField(condition, alias) {
				p.warn("where", format, condition, field)
			}
		}
	}
}

func effectOfNegative(m *oncelog.Meter) string {
	if m.IsBalance() {
		return "can create credit"
	}
	return "lowers the total"
}

func without[T comparable](all, unwanted []T) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return slices.Contains(unwanted, item) })
}
