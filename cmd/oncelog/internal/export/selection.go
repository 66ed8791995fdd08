package export

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Selection defines which events an export has. Its fields mean the same as in [oncelog.Query].
type Selection struct {
	// Topics is empty for all topics.
	Topics  oncelog.TopicPatterns `json:"topics,omitempty"`
	EventID string                `json:"event_id,omitempty"`
	Source  string                `json:"source,omitempty"`
	Where   []string              `json:"where,omitempty"`
	Search  []string              `json:"search,omitempty"`
	After   uint64                `json:"after,omitempty"`
	Before  uint64                `json:"before,omitempty"`
	Since   time.Time             `json:"since,omitzero"`
	Until   time.Time             `json:"until,omitzero"`
	// SinceAge is set if Since was given as a time before now, such as "1h0m0s". Later runs must then have
	// the same age, and keep the first run's Since. A bound that moved would skip events after a pause.
	SinceAge string `json:"since_age,omitempty"`
}

// Flags returns the selection as command-line arguments. They are canonical: the order of lists, repeated
// items, the spacing of conditions and the notation of times make no difference.
func (s *Selection) Flags() (words []string) {
	add := func(flag string, given bool, values ...string) {
		for _, value := range slices.Compact(slices.Sorted(slices.Values(values))) {
			if given {
				words = append(words, "--"+flag, value)
			}
		}
	}
	topics, after := s.topics(), flagtype.Position(s.After)
	add("topic", topics[0] != "*", flagtype.Join(topics...))
	add("event-id", s.EventID != "", s.EventID)
	add("source", s.Source != "", s.Source)
	add("where", true, query.Canonical(query.Literal(s.Where))...)
	add("search", true, s.Search...)
	add("after", s.After > 0, after.String())
	add("before", s.Before > 0, strconv.FormatUint(s.Before, 10))
	add("since", s.SinceAge != "", s.SinceAge)
	add("since", s.SinceAge == "" && !s.Since.IsZero(), s.Since.UTC().Format(time.RFC3339Nano))
	add("until", !s.Until.IsZero(), s.Until.UTC().Format(time.RFC3339Nano))
	return words
}

func (s *Selection) isAll() bool { return len(s.Flags()) == 0 }

// topics returns the selected topics in order. It omits a topic that a prefix already selects. There is
// always at least one.
func (s *Selection) topics() (needed oncelog.TopicPatterns) {
	if len(s.Topics) == 0 {
		return oncelog.TopicPatterns{"*"}
	}
	all := slices.Compact(slices.Sorted(slices.Values(s.Topics)))
	for i, topic := range all {
		if !includes(slices.Concat(all[:i], all[i+1:]), topic) {
			needed = append(needed, topic)
		}
	}
	return needed
}

// includes reports whether patterns select every topic that the pattern other selects.
func includes(patterns oncelog.TopicPatterns, other string) bool {
	return slices.Contains(patterns.And(oncelog.TopicPatterns{other}), other)
}

// query returns the query for the selected events at any position.
func (s *Selection) query() oncelog.Query {
	q := oncelog.Query{
		EventID: s.EventID, Source: s.Source, Where: query.Literal(s.Where), Search: s.Search, Since: s.Since, Until: s.Until,
	}
	if slices.ContainsFunc(s.Topics, func(topic string) bool { return strings.HasSuffix(topic, "*") }) {
		q.Allowed = s.Topics
	} else if len(s.Topics) > 0 { // Here, any empty list means all topics.
		q.Topics = s.Topics
	}
	return q
}
