package query

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// ParseTime parses a time that a person has written: a timestamp as [oncelog.ParseTimestamp] accepts it,
// a month such as 2026-11, which means its start, a duration such as 1h or 7d, which means that long
// before now, "now", or a period such as "today" or "last-month", which means its start. Periods and
// timestamps without an offset are on the zone's clock, see [InZone]. The result is in UTC.
func ParseTime(text string, zone *time.Location, now time.Time) (time.Time, error) {
	if text == "now" {
		return now.UTC(), nil
	}
	if start, ok := startOfPeriod(text, now.In(cmp.Or(zone, time.UTC))); ok {
		return InZone(start, zone).UTC(), nil
	}
	at, hasOffset, err := parseTimestamp(text)
	if err == nil && isSmallNumber(text) {
		return time.Time{}, fmt.Errorf("is a Unix time in 1970; for a time before now, add a unit, as in %ss", text)
	}
	if err == nil {
		if !hasOffset {
			at = InZone(at, zone).UTC()
		}
		return at, nil
	}
	if d, err := ParseDuration(strings.TrimSuffix(text, " ago")); err == nil {
		return now.Add(-d.Abs()).UTC(), nil
	}
	return time.Time{}, fmt.Errorf("%w; for a time before now, write 1h, 7d, today or this-month", err)
}

// EndOfRange returns until, or since if the calendar has moved that past it. For example, this-month is later than yesterday on the
// first of a month, and the range is then empty. The texts are the times as they were written. If both are timestamps, or both are
// durations, their order never changes, so a wrong one is left for [CheckSelection].
func EndOfRange(since, until time.Time, sinceText, untilText string) time.Time {
	if until.IsZero() || !until.Before(since) {
		return until
	}
	if form := formOf(sinceText); form == formOf(untilText) && form != period {
		return until
	}
	return since
}

// timeForm is a way to write a time.
type timeForm int

const (
	timestamp timeForm = iota
	duration
	period
)

// formOf returns the form of a text that [ParseTime] accepts.
func formOf(text string) timeForm {
	if _, ok := startOfPeriod(text, time.Time{}); ok {
		return period
	}
	if _, _, err := parseTimestamp(text); err == nil {
		return timestamp
	}
	return duration
}

func parseTimestamp(text string) (at time.Time, hasOffset bool, err error) {
	return oncelog.ParseWallClock(yearAndMonth.ReplaceAllString(text, "$0${1}01"))
}

// isSmallNumber reports whether a Unix time was probably meant as a duration. The number 0 is a common way to say "always".
func isSmallNumber(text string) bool {
	seconds, err := strconv.ParseFloat(text, 64)
	return err == nil && seconds > 0 && seconds < 1e7
}

// startOfPeriod returns the first day of the period with this name, as midnight on a clock in UTC.
func startOfPeriod(name string, now time.Time) (start time.Time, ok bool) {
	year, month, day := now.Date()
	monday := day - (int(now.Weekday())+6)%7 // as for windows
	switch withHyphens(strings.ToLower(name)) {
	case "today":
	case "yesterday":
		day--
	case "tomorrow":
		day++
	case "this-week":
		day = monday
	case "last-week":
		day = monday - 7
	case "this-month":
		day = 1
	case "last-month":
		month, day = month-1, 1
	case "this-year":
		month, day = time.January, 1
	case "last-year":
		year, month, day = year-1, time.January, 1
	default:
		return start, false
	}
	return time.Date(year, month, day, 0, 0, 0, 0, time.UTC), true
}

var withHyphens = strings.NewReplacer(" ", "-", "_", "-").Replace

// yearAndMonth matches a date without its day. That's enough for a bound, but not for an event's timestamp.
var yearAndMonth = regexp.MustCompile(`^\d{4}([-/])\d\d$`)
