package oncelog

import (
	"fmt"
	"strconv"
)

// Warning says that a valid query probably doesn't mean what its author thinks, or that its result
// may be incomplete. A warning never changes a result.
type Warning struct {
	Code WarningCode
	// Parameter is the name in the API of the query's part that the warning is about, such as "where",
	// and Value is that part's value. Both are "" for a warning about the whole query.
	Parameter, Value string
	// Detail names the problem and the likely intention. Its wording can change.
	Detail string
}

// String returns a message for the user.
func (w Warning) String() string {
	if w.Parameter == "" {
		return w.Detail
	}
	return fmt.Sprintf("%s %q: %s", w.Parameter, w.Value, w.Detail)
}

// RemovedWarning returns the warning for totals that may lack some of count removed events.
func RemovedWarning(count uint64) Warning {
	events := strconv.FormatUint(count, 10)
	for i := len(events) - 3; i > 0; i -= 3 {
		events = events[:i] + "," + events[i:]
	}
	events += " event"
	if count != 1 {
		events += "s"
	}
	detail := "retention has removed " + events + " of these topics; totals may lack them"
	return Warning{Code: WarnRemoved, Detail: detail}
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
	// WarnRemoved means that totals may lack events that retention has removed.
	WarnRemoved WarningCode = "removed"
	// WarnRefused means that the event with a query's topic and event_id was refused; see [Refused].
	WarnRefused WarningCode = "refused"
	// WarnSkipped means that some of a meter's selected events lack a field of [MeterQuery.Distinct].
	WarnSkipped WarningCode = "skipped"
	// WarnExpired means that a read of a meter leaves out the windows before the time in Value; see [Meter.Keep].
	WarnExpired WarningCode = "expired"
	// WarnNarrowed means that a request has changed a consumer so that it may skip events that it used to get. They
	// all come after the position in Value.
	WarnNarrowed WarningCode = "narrowed"
)
