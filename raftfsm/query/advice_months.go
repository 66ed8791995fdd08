package query

import (
	"fmt"
	"regexp"
	"time"

	"github.com/oncelog/oncelog"
)

// The warnings in this file aren't among the [Doubts], because those stop an erasure, or the creation of a meter.

// LastSecondWarnings returns a warning if a range ends at 23:59:59 or 23:59:59.999.
func LastSecondWarnings(since, until time.Time, zoneName string) []oncelog.Warning {
	zone, err := LoadZone(zoneName)
	if err != nil {
		return nil
	}
	next := until.Truncate(time.Second).Add(time.Second).In(zone)
	missing, isRound := map[time.Duration]string{time.Second: "second", time.Millisecond: "millisecond"}[next.Sub(until)]
	beginsDay := func(t time.Time) bool { return t.Day() != t.Add(-time.Nanosecond).Day() }
	// The offset that until was written with is unknown here, but the range's length gives it away. A day can have 23 hours.
	length := next.Sub(since)
	spansDays := !since.IsZero() && length >= 23*time.Hour && length%time.Hour == 0 && next.Second() == 0
	endsDay := beginsDay(next) || beginsDay(next.UTC()) || spansDays
	if !isRound || !endsDay {
		return nil
	}
	remedy := next.Format(time.RFC3339)
	if beginsDay(next) {
		remedy = next.Format(time.DateOnly)
	}
	detail := fmt.Sprintf("it's exclusive, so the last %s is left out; to include it, write %s", missing, remedy)
	return []oncelog.Warning{{Code: oncelog.WarnDoubtful, Parameter: "until", Value: until.In(zone).Format(time.RFC3339Nano), Detail: detail}}
}

// LastDayWarnings returns a warning if a range begins with a month, and ends one day before the end of a month.
// written is the text of until, which must be a bare date.
func LastDayWarnings(since, until time.Time, written string, zone *time.Location) []oncelog.Warning {
	if since.IsZero() || !until.After(since) || !bareDate.MatchString(written) {
		return nil
	}
	beginsMonth := func(t time.Time) bool { return t.Month() != t.Add(-time.Nanosecond).Month() }
	next := until.In(zone).AddDate(0, 0, 1)
	if !beginsMonth(since.In(zone)) || !beginsMonth(next) {
		return nil
	}
	detail := fmt.Sprintf("it's exclusive, so the month's last day is left out; for the whole month, write %s, and otherwise %s",
		next.Format(time.DateOnly), until.In(zone).Format(time.RFC3339))
	return []oncelog.Warning{{Code: oncelog.WarnDoubtful, Parameter: "until", Value: written, Detail: detail}}
}

var bareDate = regexp.MustCompile(`^\d{4}[-/]\d\d[-/]\d\d$`)

// CheckLastDay returns the warning of [LastDayWarnings] as an [*Error]. It's for totals, which don't show the missing day.
func CheckLastDay(since, until time.Time, written string, zone *time.Location, now time.Time) error {
	// If the last day is today or tomorrow, a program may have computed it for "until today" or "through today".
	lastDay := until.In(zone)
	if !now.Before(lastDay.AddDate(0, 0, -1)) && now.Before(lastDay.AddDate(0, 0, 1)) {
		return nil
	}
	return firstAsError(LastDayWarnings(since, until, written, zone))
}
