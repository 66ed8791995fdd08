package client

import "time"

// Period is one month of a subscription.
type Period struct {
	// Number is 0 for the first period, and negative before it.
	Number int
	// Starts is part of the period, and Expires is the start of the next one. Both are in UTC.
	Starts, Expires time.Time
}

// PeriodAt returns the monthly period that contains at, for a subscription that began at firstDay.
//
// Each period starts on the day and at the time that the zone's clock showed at firstDay, without fractions of a second.
// A month that lacks this day uses its last one. If the clock repeats that time, the first one counts. If it jumps
// from 02:00 to 03:00, then 02:30 becomes 03:30. The packages for Python and TypeScript compute the same periods.
//
// Like [time.Time.In], it panics if zone is nil.
func PeriodAt(firstDay, at time.Time, zone *time.Location) Period {
	first, local := firstDay.Truncate(time.Second).In(zone), at.In(zone)
	// This begins a month ahead, because a clock that is set back after midnight can show the old month again.
	n := 12*(local.Year()-first.Year()) + int(local.Month()-first.Month()) + 1
	for periodStart(first, n).After(at) {
		n--
	}
	return Period{Number: n, Starts: periodStart(first, n), Expires: periodStart(first, n+1)}
}

func periodStart(first time.Time, n int) time.Time {
	if n == 0 {
		return first.UTC() // even in the second of two repeated hours
	}
	year, month, lastDay := time.Date(first.Year(), first.Month()+time.Month(n+1), 0, 0, 0, 0, 0, time.UTC).Date()
	wall := time.Date(year, month, min(first.Day(), lastDay), first.Hour(), first.Minute(), first.Second(), 0, time.UTC)
	offsetAt := func(t time.Time) time.Duration {
		_, seconds := t.In(first.Location()).Zone()
		return time.Duration(seconds) * time.Second
	}
	// A skipped or repeated time gets the offset from before the change, which time.Date doesn't guarantee.
	before, after := offsetAt(wall.AddDate(0, 0, -1)), offsetAt(wall.AddDate(0, 0, 1))
	if offsetAt(wall.Add(-before)) != before && offsetAt(wall.Add(-after)) == after {
		return wall.Add(-after)
	}
	return wall.Add(-before)
}
