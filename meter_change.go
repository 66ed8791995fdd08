package oncelog

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// These limits apply to changes of a meter.
const (
	// MaxMeterAliases is the maximum length of [Meter.Aliases].
	MaxMeterAliases = 8
	// MaxMeterRevisions is the maximum length of [MeterStatus.Revisions], which includes the original.
	MaxMeterRevisions = 100
)

// MeterChange changes what a meter reads, or its protection. A nil field stays as it is, and an empty list clears one.
// The change applies to the events that are stored afterwards, whatever their timestamps. It's safe to repeat.
type MeterChange struct {
	// Topics replaces [Meter.Topics], and must select all that those do. To stop counting a topic, add a condition such as
	// "topic!=batch".
	Topics TopicPatterns
	// Where and Aliases replace [Meter.Where] and [Meter.Aliases].
	Where, Aliases []string
	// Protected sets [MeterStatus.Protected].
	Protected *bool
}

// Validate returns a [*ValidationError] that lists what no meter would accept, or nil. The node checks the rest.
func (c *MeterChange) Validate() error {
	var f faults
	if c.Topics != nil {
		checkMeterTopics(&f, c.Topics)
	}
	checkAliases(&f, c.Aliases)
	checkMeterTexts(&f, slices.Concat([]string(c.Topics), c.Where, c.Aliases))
	return f.err("change of a meter")
}

// MeterRevision is what a meter reads in a range of the log, which ends with the After of the next revision.
type MeterRevision struct {
	Topics         TopicPatterns
	Where, Aliases []string
	// After is the last position before the revision. For the original, it's [MeterStatus.CountsAfter].
	After uint64
}

// RevisionAt returns the revision that applies to the event at a position. For a meter that was never changed, and for a
// position from before a balance's start, that's the original.
func (m *MeterStatus) RevisionAt(position uint64) MeterRevision {
	for i, r := range slices.Backward(m.Revisions) {
		if r.After < position || i == 0 {
			return r
		}
	}
	return MeterRevision{Topics: m.Topics, Where: m.Where, Aliases: m.Aliases, After: m.CountsAfter}
}

func checkMeterTopics(f *faults, topics TopicPatterns) {
	f.check(len(topics) > 0, "/topics", `must name at least one topic; "*" selects all`)
	for i, topic := range topics {
		f.add(fmt.Sprintf("/topics/%d", i), nameFault(topic))
		// Anywhere else, a * would be taken literally, and the meter would count nothing.
		f.check(!strings.Contains(strings.TrimSuffix(topic, "*"), "*"), fmt.Sprintf("/topics/%d", i),
			"can only have a * at its end, as in usage.*")
	}
}

// checkAliases adds what is wrong with the form of [Meter.Aliases].
func checkAliases(f *faults, aliases []string) {
	if len(aliases) > MaxMeterAliases {
		f.add("/aliases", fmt.Sprintf("has %d aliases; at most %d are allowed", len(aliases), MaxMeterAliases))
		return
	}
	// A space next to the = would be part of a name, and the alias would never match.
	isName := func(text string) bool { return text != "" && text == strings.TrimSpace(text) }
	for i, text := range aliases {
		field, alias, _ := strings.Cut(text, "=")
		f.check(isName(field) && isName(alias) && !strings.Contains(alias, "="), fmt.Sprintf("/aliases/%d", i),
			"must be the meter's field, = and one other name for it, as in usd=cost, not %.100q", text)
	}
}

func checkMeterTexts(f *faults, all []string) {
	texts := strings.Join(all, " ")
	f.check(len(texts) <= MaxMeterBytes, "", "has %d bytes of text; at most %d are allowed", len(texts), MaxMeterBytes)
	f.check(utf8.ValidString(texts), "", "has a text that is not valid UTF-8")
}
