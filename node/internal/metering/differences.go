package metering

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// explainFixed returns the error for a valid definition whose name belongs to a meter with another one.
func (s *Service) explainFixed(ctx context.Context, wanted *oncelog.Meter) error {
	what, remedy := "", "choose a new name, or remove the meter first"
	// Without the existing meter, which may have been removed in the meantime, the error is still right.
	if existing, err := s.meter(ctx, wanted.Name, oncelog.Linearizable); err == nil {
		what = strings.Join(differences(existing, wanted), "; ")
		remedy = s.remedyForFixed(existing, wanted)
	}
	if what != "" {
		what = " (" + what + ")"
	}
	return fmt.Errorf("%w: the meter %s has another definition%s; %s", oncelog.ErrFixed, wanted.Name, what, remedy)
}

// remedyForFixed explains how to get the wanted meter in place of the existing one.
func (s *Service) remedyForFixed(existing *meter.State, wanted *oncelog.Meter) string {
	remedy := "choose a new name"
	if !existing.Protected {
		remedy += ", or remove the meter first" + s.lossOfReplacing(existing, wanted)
	}
	// An empty list must clear the conditions, unlike nil.
	change := oncelog.MeterChange{Topics: wanted.Topics, Where: append([]string{}, wanted.Where...), Aliases: wanted.Aliases}
	changed, err := existing.Changed(change, 0)
	if err == nil && differences(&meter.State{Meter: changed, Counts: existing.Counts}, wanted) == nil {
		remedy += `; "oncelog meter change" can change it for new events`
	}
	return remedy
}

// lossOfReplacing returns the end of a sentence about what a new meter couldn't count, or "".
func (s *Service) lossOfReplacing(existing *meter.State, wanted *oncelog.Meter) string {
	if existing.IsBalance() && wanted.IsBalance() {
		if _, last := s.Store.RemovedFrom(existing.AllTopics()); existing.IsReady() && last > existing.CountsAfter() {
			return ", but a new balance would lack the current amounts, because retention has removed some of their events"
		}
		if existing.IsRevised() {
			return ", but a new balance would read all events with one definition, unlike this one"
		}
		return ""
	}
	events, _ := s.Store.RemovedFrom(wanted.Topics)
	if events == 0 {
		return ""
	}
	return ", but a new meter would lack " + english.Count(events, "event") + " that retention has removed from its topics"
}

// differences describes each field that [meter.Meter.CountsLike] objects to, as in `sum is "usd", not "tokens"`.
func differences(existing *meter.State, wanted *oncelog.Meter) (all []string) {
	add := func(field, has, wants string) {
		if has != wants {
			all = append(all, fmt.Sprintf("%s is %s, not %s", field, has, wants))
		}
	}
	zone := wanted.Zone
	if location, err := query.LoadZone(zone); err == nil {
		zone = location.String() // as a definition stores it
	}
	add("topics", setText(existing.Topics), setText(wanted.Topics))
	add("where", setText(existing.Where), setText(wanted.Where))
	if len(wanted.Aliases) > 0 {
		add("aliases", listText(existing.Aliases), listText(wanted.Aliases))
	}
	add("sum", valueText(existing.Sum), valueText(wanted.Sum))
	add("also", listText(existing.Also.List()), listText(wanted.Also.List()))
	add("by", listText(existing.By), listText(wanted.By))
	window, _ := query.MeterWindow(wanted.Window) // the definition is valid
	add("window", valueText(existing.Window), valueText(window))
	add("zone", valueText(existing.Zone), valueText(zone))
	add("grants", valueText(existing.Grants), valueText(wanted.Grants))
	if wanted.After != nil && existing.IsBalance() {
		add("after", fmt.Sprint(existing.CountsAfter()), fmt.Sprint(*wanted.After))
	}
	return all
}

const unset = "unset"

func valueText(text string) string {
	if text == "" {
		return unset
	}
	return strconv.Quote(text)
}

func listText[T string | oncelog.Function](texts []T) string {
	if len(texts) == 0 {
		return unset
	}
	return fmt.Sprintf("%q", texts)
}

// setText is listText for a list whose order doesn't matter.
func setText(texts []string) string {
	return listText(slices.Compact(slices.Sorted(slices.Values(texts))))
}
