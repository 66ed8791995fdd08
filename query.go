package oncelog

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Consistency defines how recent the result of a read must be.
type Consistency uint8

const (
	// Linearizable reads include everything that any node had acknowledged before the read started.
	Linearizable Consistency = iota
	// Stale reads return what the node itself has, without delay, even if it's behind. On the same
	// node, a later read never returns an older state.
	Stale
)

// String returns the API's name for c.
func (c Consistency) String() string {
	if c == Stale {
		return "stale"
	}
	return "linearizable"
}

// Order is the order of the events in a response.
type Order uint8

const (
	// ByID sorts by ascending position.
	ByID Order = iota
	// ByIDDescending sorts by descending position, so the newest event comes first.
	ByIDDescending
	// ByTime sorts by ascending timestamp. Events with the same timestamp are sorted by ascending
	// position.
	ByTime
	// ByTimeDescending sorts by descending timestamp. Events with the same timestamp are sorted by
	// ascending position.
	ByTimeDescending
)

// IsByTime reports whether o sorts by timestamp.
func (o Order) IsByTime() bool { return o == ByTime || o == ByTimeDescending }

// String returns the API's name for o.
func (o Order) String() string {
	switch o {
	case ByIDDescending:
		return "-id"
	case ByTime:
		return "timestamp"
	case ByTimeDescending:
		return "-timestamp"
	case ByID:
	}
	return "id"
}

// Moment is the place of an event when events are sorted by timestamp.
type Moment struct {
	Timestamp time.Time
	ID        uint64
}

// TopicPatterns select topics. A pattern is either a topic's whole name, or a prefix followed by *.
// An empty list selects nothing.
type TopicPatterns []string

// Match reports whether one of the patterns selects the topic.
func (p TopicPatterns) Match(topic string) bool {
	for _, pattern := range p {
		beginning, ok := strings.CutSuffix(pattern, "*")
		if ok && strings.HasPrefix(topic, beginning) || pattern == topic {
			return true
		}
	}
	return false
}

// And returns patterns that select exactly the topics that both p and q select.
func (p TopicPatterns) And(q TopicPatterns) TopicPatterns {
	both := TopicPatterns{}
	for _, pattern := range p {
		if q.includes(pattern) {
			both = append(both, pattern)
		}
	}
	for _, pattern := range q {
		if p.includes(pattern) && !slices.Contains(both, pattern) {
			both = append(both, pattern)
		}
	}
	return both
}

// includes reports whether one of the patterns selects every topic that the pattern other selects.
func (p TopicPatterns) includes(other string) bool {
	longer, open := strings.CutSuffix(other, "*")
	if !open {
		return p.Match(other)
	}
	return slices.ContainsFunc(p, func(pattern string) bool {
		beginning, open := strings.CutSuffix(pattern, "*")
		return open && strings.HasPrefix(longer, beginning)
	})
}

// Query selects stored events. The zero Query selects all events, sorted by position.
type Query struct {
	// Topics selects the events of these topics. Nil selects all topics, and any other empty list selects nothing.
	// A list that is built with append stays nil if nothing is added, so start with []string{} if it may end up empty.
	Topics []string
	// Allowed selects topics by patterns, including topics created later. Nil selects all topics.
	// An event must match both Topics and Allowed.
	Allowed TopicPatterns
	// EventID and Source select the events with this value. "" selects all events.
	EventID string
	Source  string
	// Where selects the events that meet these conditions, such as "status>=500", "user.country=DE",
	// "message~timeout" or "!error". All must hold, except that several "=" for the same field mean
	// "one of these". If a condition can't be parsed, the error is an [ErrInvalidQuery].
	Where []string
	// Search selects the events in which each of these texts occurs in a string or a number of the
	// payload, ignoring case.
	Search []string
	// After and Before select the events between these two positions, excluding both. 0 means no
	// bound. With [Newest], After selects only events that are stored later.
	After  uint64
	Before uint64
	// Log is the id of the log that After, Before and From refer to. It's the cluster's id, see
	// [Cluster]. If you store a position, store the log's id with it: if the log has been restored
	// since and no longer contains an event that you have read, the query fails with a
	// [*CursorAheadError]. Without Log, the query only fails if the position is beyond the newest
	// event.
	Log string
	// Whole makes the query fail if events are missing: if retention removed an event at this
	// position or later that matches the query's topics and event_id, the query returns a
	// [*TrimmedError]. With 0, the time range decides; see Partial.
	Whole uint64
	// Partial accepts whatever retention has left, now and later, and overrides Whole. Without either, a query with both
	// Since and Until returns a [*TrimmedError] if that period has lost events. So does an [Aggregation] with Since and
	// without a Window. Any other aggregation leaves out the windows that may have lost events, with a [WarnRemoved].
	Partial bool
	// Since (inclusive) and Until (exclusive) select events by their timestamp. The zero time means
	// no bound.
	Since time.Time
	Until time.Time
	Order Order
	// From continues a query that sorts by timestamp: it starts after the event at this place. The
	// zero Moment is the start. Use the same Before for all pages, so that events that arrive in
	// the meantime don't appear between the others.
	From Moment
	// Limit is the maximum number of events to return. 0 means all.
	Limit int
}

// IsFiltered reports whether q has conditions or searches, which look into each event.
func (q *Query) IsFiltered() bool { return len(q.Where)+len(q.Search) > 0 }

// HasNoTopics reports whether Topics or Allowed is an empty list that isn't nil, so that q selects nothing.
func (q *Query) HasNoTopics() bool {
	return q.Topics != nil && len(q.Topics) == 0 || q.Allowed != nil && len(q.Allowed) == 0
}

// IsPeriod reports whether q has both Since and Until.
func (q *Query) IsPeriod() bool { return !q.Since.IsZero() && !q.Until.IsZero() }

// Warning says that a valid query probably doesn't mean what its author thinks, or that its result
// may be incomplete. A warning never changes a result.
type Warning struct {
	Code WarningCode `json:"code"`
	// Parameter is the name in the API of the query's part that the warning is about, such as "where",
	// and Value is that part's value. Both are "" for a warning about the whole query. In a [MeterPreview], Value
	// is also "" if Detail names the value.
	Parameter string `json:"parameter,omitempty"`
	Value     string `json:"value,omitempty"`
	// Detail names the problem and the likely intention. Its wording can change.
	Detail string `json:"detail"`
}

// String returns a message for the user.
func (w Warning) String() string {
	if w.Parameter == "" || w.Value == "" {
		return w.Detail
	}
	return fmt.Sprintf("%s %q: %s", w.Parameter, w.Value, w.Detail)
}

// WarningCode is the kind of a [Warning]. Later versions may add codes.
type WarningCode string

// The kinds of warnings.
const (
	// WarnDoubtful means that a condition, a field, a time or a zone looks like a mistake.
	WarnDoubtful WarningCode = "doubtful"
	// WarnUnknownTopic means that no event was ever stored in a topic.
	WarnUnknownTopic WarningCode = "unknown_topic"
	// WarnNotFound means that no event has a field, a source or a searched text. That can be a
	// mistake, but such events may also have been erased, or may not have arrived yet.
	WarnNotFound WarningCode = "not_found"
	// WarnEmptyRange means that no time, position or number lies between two bounds.
	WarnEmptyRange WarningCode = "empty_range"
	// WarnRemoved means that totals may lack events that retention has removed. If it has a Value, they leave out
	// the windows before that time instead; see [Query.Partial].
	WarnRemoved WarningCode = "removed"
	// WarnRefused means that the event with a query's topic and event_id was refused; see [Refused].
	WarnRefused WarningCode = "refused"
	// WarnSkipped means that some of a meter's selected events lack a field of [MeterQuery.Distinct].
	WarnSkipped WarningCode = "skipped"
	// WarnExpired means that a read of a meter leaves out the windows before the time in Value; see [Meter.Keep].
	WarnExpired WarningCode = "expired"
	// WarnMissingKey means that a consumer's events lack its key, so they all share one lane.
	WarnMissingKey WarningCode = "missing_key"
	// WarnRefundDiffers means that a stored refund takes other amounts from a meter than its original has added, takes
	// them from another row, has another timestamp on a balance, or may not belong to that original at all.
	WarnRefundDiffers WarningCode = "refund_differs"
)
