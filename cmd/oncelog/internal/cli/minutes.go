package cli

import (
	"regexp"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

var (
	onlyMinutes = regexp.MustCompile(`^[0-9.]+m$`)
	// minutesAsMonths matches an m where a date has its months, as in 1y6m or 6m15d.
	minutesAsMonths = regexp.MustCompile(`y[0-9.]+m($|[^s])|m[0-9.]+[wd]`)
)

// DoubtMinutes returns a warning if a duration has an m that probably stands for months, or else "". On its own, an m is
// only doubtful if expectsLong is set.
func DoubtMinutes(text string, expectsLong bool) string {
	if minutesAsMonths.MatchString(text) || expectsLong && onlyMinutes.MatchString(text) {
		return "in " + text + ", m means minutes; for months, write a number of days, such as 90d"
	}
	return ""
}

// HasShortWindows reports whether a meter's windows are shorter than a day, so that a keep of minutes is plausible.
func HasShortWindows(m *oncelog.Meter) bool {
	length, err := query.ParseDuration(m.Window)
	return m.Window == "minute" || m.Window == "hour" || err == nil && length < 24*time.Hour
}
