package query

import (
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
)

// The warnings in this file aren't among the [Doubts], because those stop an erasure, or the creation of a meter.

// LastDayWarnings returns a warning if a range begins with a month, and ends one day before the end of a month.
func LastDayWarnings(since, until time.Time, zoneName string) []oncelog.Warning {
	if since.IsZero() || !until.After(since) {
		return nil
	}
	zone, err := LoadZone(zoneName)
	if err != nil {
		return nil
	}
	beginsMonth := func(t time.Time) bool { return t.Month() != t.Add(-time.Nanosecond).Month() }
	next := until.In(zone).AddDate(0, 0, 1)
	if !beginsMonth(since.In(zone)) || !beginsMonth(next) {
		return nil
	}
	detail := fmt.Sprintf("it's exclusive, so the month's last day is left out; for the whole month, write %s", next.Format(time.DateOnly))
	return []oncelog.Warning{{Code: oncelog.WarnDoubtful, Parameter: "until", Value: until.In(zone).Format(time.DateOnly), Detail: detail}}
}

// WindowWarnings returns a warning if a new meter's window, such as 1m, was probably meant as months.
func WindowWarnings(m *oncelog.Meter) []oncelog.Warning {
	const shortestMonth = 28 * 24 * time.Hour
	if keep, _ := ParseDuration(m.Keep); keep < shortestMonth || !isAmong(m.Window, "1m", "2m", "3m", "6m", "12m") {
		return nil
	}
	const detail = "m means minutes, so totals and limits start over that often; a monthly meter needs the window month"
	return []oncelog.Warning{{Code: oncelog.WarnDoubtful, Parameter: "window", Value: m.Window, Detail: detail}}
}
