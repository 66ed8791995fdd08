package query

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// DroppedTopics returns the topics of a consumer that it would no longer get in full with the wanted settings.
func DroppedTopics(current, wanted *oncelog.ConsumerSettings) oncelog.TopicPatterns {
	if wanted.Topics == nil {
		return nil
	}
	topics := slices.Clone(current.Topics)
	if len(topics) == 0 {
		topics = oncelog.TopicPatterns{"*"}
	}
	return slices.DeleteFunc(topics, func(p string) bool {
		return slices.Contains(oncelog.TopicPatterns{p}.And(wanted.Topics), p)
	})
}

// DroppedEvents describes what a consumer may no longer get with the wanted settings, in words that follow
// "the events of". It returns "" if the consumer keeps all its events.
func DroppedEvents(current, wanted *oncelog.ConsumerSettings) string {
	var lost []string
	switch gone := DroppedTopics(current, wanted); {
	case slices.Contains(gone, "*"):
		lost = append(lost, "all topics")
	case len(gone) == 1:
		lost = append(lost, "the topic "+gone[0])
	case len(gone) > 1:
		lost = append(lost, "the topics "+strings.Join(gone, ", "))
	}
	if wanted.Source != "" && current.Source == "" {
		lost = append(lost, "all sources")
	} else if wanted.Source != "" && current.Source != wanted.Source {
		lost = append(lost, "the source "+current.Source)
	}
	if !implies(current.Where, wanted.Where) {
		lost = append(lost, conditionsText(current.Where))
	}
	return strings.Join(lost, " and ")
}

// implies reports whether each event that meets the current conditions meets the wanted ones. In doubt, it returns false.
func implies(current, wanted []string) bool {
	has, wants := parseValid(current), parseValid(wanted)
	for _, want := range wants {
		// Several "=" for a field mean "one of these", so none of them may be dropped.
		isDroppedChoice := func(c eval.Condition) bool {
			return c.Field == want.Field && c.Operator == eval.Equal && want.Operator == eval.Equal && !slices.Contains(wants, c)
		}
		if slices.ContainsFunc(has, isDroppedChoice) || !slices.ContainsFunc(has, func(c eval.Condition) bool { return widens(c, want) }) {
			return false
		}
	}
	return len(wants) == len(wanted)
}

func parseValid(where []string) (all []eval.Condition) {
	for _, text := range Canonical(where) {
		if c, err := eval.ParseCondition(text); err == nil {
			all = append(all, c)
		}
	}
	return all
}

// widens reports whether a condition equals an earlier one, adds a choice to it, or moves its numeric bound outward.
func widens(from, to eval.Condition) bool {
	areBoth := func(operators ...eval.Operator) bool {
		return from.Field == to.Field && isAmong(from.Operator, operators...) && isAmong(to.Operator, operators...)
	}
	old, wasNumber := ParseAmount([]byte(from.Operand))
	bound, isNumber := ParseAmount([]byte(to.Operand))
	switch {
	case from == to || areBoth(eval.Equal):
		return true
	case !wasNumber || !isNumber || from.Quoted || to.Quoted:
		return false
	case areBoth(eval.Less, eval.LessOrEqual):
		return bound.Exceeds(old) || to.Operator == eval.LessOrEqual && !old.Exceeds(bound)
	case areBoth(eval.Greater, eval.GreaterOrEqual):
		return old.Exceeds(bound) || to.Operator == eval.GreaterOrEqual && !bound.Exceeds(old)
	}
	return false
}

// conditionsText names the conditions of a consumer for [DroppedEvents].
func conditionsText(where []string) string {
	if len(where) == 0 {
		return "its topics that don't meet the new conditions"
	}
	return "its current conditions (" + strings.Join(where, ", ") + ") that don't meet the new ones"
}
