package eval

import (
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
)

// This file keeps totals from showing a window that may have lost events to retention.

// LossError means that retention has removed events that were probably in a query's time range.
type LossError struct {
	// Topic is the topic whose removed events reach furthest. No topic of the query lacks an event after Through.
	Topic   string
	Through time.Time
	// Gap has the positions of the removed events.
	Gap *oncelog.TrimmedError
}

// Error names the topic, the first whole second after its loss, and the remedies.
func (e *LossError) Error() string {
	complete := e.Through.Truncate(time.Second).Add(time.Second)
	return fmt.Sprintf("%v: the topic %q is only complete from %s on; start later, leave out that topic, "+
		"or accept what is left with partial=true", oncelog.ErrTrimmed, e.Topic, complete.Format(time.RFC3339))
}

// Unwrap returns Gap.
func (e *LossError) Unwrap() error { return e.Gap }

// FirstWindow returns the start of an aggregation's first window after the loss, and a warning that its totals begin there.
// The error is an [*Error].
func (e *LossError) FirstWindow(a *oncelog.Aggregation) (time.Time, oncelog.Warning, error) {
	w, err := parseWindow(a.Window, a.Zone)
	if err != nil {
		return time.Time{}, oncelog.Warning{}, err
	}
	c := clock{window: w}
	from := c.end(e.Through)
	return from, beginningAt(from, fmt.Sprintf("retention has removed earlier events of the topic %q", e.Topic)), nil
}

func beginningAt(from time.Time, reason string) oncelog.Warning {
	start := from.Format(time.RFC3339Nano)
	return oncelog.Warning{
		Code: oncelog.WarnRemoved, Parameter: "since", Value: start,
		Detail: "the totals begin at " + start + ", because " + reason + "; partial=true (--partial) also shows the incomplete windows",
	}
}

// SkipRemoved handles a selection with windows that may lack removed events, the last of which happened at through. It leaves
// out all windows up to that time, and returns a warning. If the query asks for a period, the error is an [oncelog.ErrTrimmed].
func (s *Selection) SkipRemoved(through time.Time) (oncelog.Warning, error) {
	const reason = "retention had removed earlier events before the meter could count them"
	stored := clock{window: s.meter.plan.window}
	from := stored.end(through)
	if s.longer != nil {
		from = s.longer.end(through)
	}
	if s.isPeriod {
		return oncelog.Warning{}, fmt.Errorf("%w: the meter's windows are only complete from %s on, because %s; "+
			"select later ones, or accept what is left with partial=true (--partial)", oncelog.ErrTrimmed, from.Format(time.RFC3339Nano), reason)
	}
	s.First = max(s.First, stored.key(from.UnixNano()))
	if s.empty != nil && !s.empty.since.IsZero() {
		shorter := *s.empty // Copies of the selection share the span.
		shorter.since = from
		s.empty = &shorter
	}
	return beginningAt(from, reason), nil
}
