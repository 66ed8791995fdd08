package query

import (
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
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
	// Even one condition less can select fewer events, because several "=" for a field mean "one of these".
	if len(wanted.Where) > 0 && !slices.Equal(inOrder(wanted.Where), inOrder(current.Where)) {
		lost = append(lost, conditionsText(current.Where))
	}
	return strings.Join(lost, " and ")
}

// inOrder returns conditions in their usual spelling, and sorted.
func inOrder(where []string) []string { return slices.Sorted(slices.Values(Canonical(where))) }

// conditionsText names the conditions of a consumer for [DroppedEvents].
func conditionsText(where []string) string {
	if len(where) == 0 {
		return "its topics that don't meet the new conditions"
	}
	return "its current conditions (" + strings.Join(where, ", ") + ") that don't meet the new ones"
}
