package preview

import (
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Revision returns a meter's definition after a change, or nil if that stays. It rejects what a node would.
func Revision(old *oncelog.MeterStatus, change oncelog.MeterChange) (*oncelog.Meter, error) {
	m, err := compile(&old.Meter)
	if err != nil {
		return nil, err
	}
	change.Protected = nil
	changed, err := m.Changed(change, 0)
	if err != nil || changed == m {
		return nil, err
	}
	switch doubts := without(query.MeterDoubts(&changed.Meter), query.MeterDoubts(&old.Meter)); {
	case len(doubts) > 0:
		return nil, meter.Invalid(doubts[0].Parameter, doubts[0].Value, doubts[0].Detail)
	case !old.Thresholds.IsZero() && changed.Topics.Match(old.Thresholds.Notices):
		return nil, meter.Invalid("topics", old.Thresholds.Notices, "the meter would count its own notices")
	case len(old.Revisions) >= oncelog.MaxMeterRevisions:
		return nil, meter.Invalid("", "", "would exceed the limit on revisions; create a new meter instead")
	}
	return &changed.Meter, nil
}

// compile returns a meter as a node has it after its creation.
func compile(m *oncelog.Meter) (*meter.Meter, error) {
	definition, err := meter.Define(m)
	if err != nil {
		return nil, err
	}
	return meter.Decode(0, definition)
}

// warnOfRevision adds each risk of a meter's change, which can lock out readers, or cost money.
func (p *Plan) warnOfRevision(from, to *oncelog.Meter) {
	added := strings.Join(TopicsBeyond(to.Topics, from.Topics), ", ")
	if added != "" {
		p.warn("topic", `a token now needs %s too, or it gets 403 when it reads this meter, `+
			`and "oncelog erase --meters" must select it too`, added)
	}
	if added != "" && to.Sum != "" {
		p.warn("topic", "a negative amount in %s %s; unless you want refunds there, reject it with a schema", added, effectOfNegative(to))
	}
	p.warnOfEach("alias", aliasWarnings(to, without(to.Aliases, from.Aliases)))
	for _, text := range without(from.Aliases, to.Aliases) {
		field, alias, _ := strings.Cut(text, "=")
		p.warn("alias", "an event with only %s now adds nothing to %s, even if it settles a hold", alias, field)
	}
	p.warnOfEach("where", without(conditionWarnings(to), conditionWarnings(from)))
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

// aliasWarnings returns a sentence for each of a meter's new aliases, which an existing schema doesn't check.
func aliasWarnings(m *oncelog.Meter, aliases []string) (all []string) {
	for _, text := range aliases {
		if field, alias, _ := strings.Cut(text, "="); field == m.Sum {
			all = append(all, fmt.Sprintf("a negative amount in %s %s, and schemas ignore aliases; give it the same rule as %s",
				alias, effectOfNegative(m), field))
		}
	}
	return all
}

// conditionWarnings returns a sentence for each condition on an amount that has two names, of which it only reads one.
func conditionWarnings(m *oncelog.Meter) (all []string) {
	for _, condition := range query.Canonical(m.Where) {
		for _, text := range m.Aliases {
			read, other, _ := strings.Cut(text, "=")
			if hasField(condition, other) {
				read, other = other, read
			}
			if hasField(condition, read) {
				all = append(all, fmt.Sprintf("the condition %q ignores aliases, so an event with only %s "+
					"can be free, or be counted by mistake; use a condition on another field", condition, other))
			}
		}
	}
	return all
}

// ShareAField reports whether two lists of conditions have a field in common.
func ShareAField(a, b []string) bool {
	return slices.ContainsFunc(query.NamesIn(a), func(field string) bool {
		return slices.ContainsFunc(b, func(condition string) bool { return hasField(condition, field) })
	})
}

// hasField reports whether a condition is about a field of the payload, in any of its spellings.
func hasField(condition, field string) bool {
	return slices.ContainsFunc(query.NamesIn([]string{condition}), func(name string) bool { return pathOf(name) == pathOf(field) })
}

func pathOf(field string) string {
	if pointer, ok := strings.CutPrefix(field, "/payload/"); ok {
		return strings.ReplaceAll(pointer, "/", ".")
	}
	return strings.TrimPrefix(field, "payload.")
}

func effectOfNegative(m *oncelog.Meter) string {
	if m.IsBalance() {
		return "can create credit"
	}
	return "lowers the total"
}

// TopicsBeyond returns those of some topics or prefixes that others don't cover completely.
func TopicsBeyond(topics, others oncelog.TopicPatterns) []string {
	return without(topics, topics.And(others))
}

func without[T comparable](all, unwanted []T) []T {
	return slices.DeleteFunc(slices.Clone(all), func(item T) bool { return slices.Contains(unwanted, item) })
}
