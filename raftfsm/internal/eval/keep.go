package eval

import (
	"fmt"
	"math"
	"time"

	"github.com/oncelog/oncelog"
)

// maxKeep keeps the arithmetic with times far from an overflow.
const maxKeep = 100 * 365 * fullDay

// ParseKeep parses an [oncelog.Meter.Keep] for this meter. It returns 0 if rows stay. The error is an [*Error].
func (m *MeterPlan) ParseKeep(text string) (time.Duration, error) {
	w := &m.plan.window
	if text == "" || text == oncelog.KeepForever {
		if w.period != noWindow && w.length < time.Hour {
			return 0, &Error{"keep", text, "must be a duration such as 2h, because windows below an hour make too many rows to keep"}
		}
		return 0, nil
	}
	keep, err := ParseDuration(text)
	switch {
	case err != nil || keep < time.Second || keep > maxKeep || keep%time.Second != 0:
		return 0, &Error{"keep", text, "must be a duration with a unit, such as 2h or 30d, in whole seconds from 1s to 100y"}
	case w.period == noWindow:
		return 0, &Error{"keep", text, "it counts from the end of a window, and the meter has none"}
	}
	return keep, nil
}

// StartAt leaves out the windows before a meter's horizon, because an expired window must never look
// empty or whole. It returns a warning if that narrows the selection. If the query names such a window, or selects
// no others, the error is an [oncelog.ErrExpired]. For a meter without a horizon, oldest is the least int64.
func (s *Selection) StartAt(oldest int64) (warnings []oncelog.Warning, err error) {
	if oldest == math.MinInt64 || s.isForgetting {
		return nil, nil
	}
	stored := clock{window: s.meter.plan.window}
	from := stored.start(oldest)
	if s.longer != nil && s.longer.start(s.longer.key(from.UnixNano())).Before(from) {
		from = s.longer.end(from) // the joined window with the horizon lacks its beginning
	}
	first := stored.key(from.UnixNano())
	switch {
	case s.First >= first:
		return nil, nil
	// First is only an estimate of where the one joined window begins.
	case s.only != nil && !s.longer.start(*s.only).Before(from):
		s.First = first
		return nil, nil
	case s.namesFirst || first > s.Last:
		return nil, fmt.Errorf("%w: the meter no longer has its windows before %s in full; "+
			"select later ones, or use /aggregate or oncelog aggregate", oncelog.ErrExpired, from.Format(time.RFC3339Nano))
	}
	s.First = first
	return []oncelog.Warning{{
		Code: oncelog.WarnExpired, Parameter: "since", Value: from.Format(time.RFC3339Nano),
		Detail: "the totals begin here, because the meter doesn't keep earlier windows in full",
	}}, nil
}

// ReachesBefore reports whether a read would lack rows if a meter's oldest window is this one.
func (s *Selection) ReachesBefore(oldest int64) bool { return s.First < oldest && !s.isForgetting }
