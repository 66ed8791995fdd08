package eval

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// durationPart matches a number and its unit in a duration.
var durationPart = regexp.MustCompile(`^[0-9.]+[a-zµμ]+`)

// ParseDuration parses a duration such as 1.5s, 1h30m, 7d, 2w or 1y. A day has 24 hours, and a year
// 365 days.
func ParseDuration(text string) (total time.Duration, err error) {
	const hoursPerDay = 24
	rest, negative := strings.CutPrefix(text, "-")
	if rest == "0" {
		return 0, nil
	}
	for more := true; more; more = rest != "" {
		part := durationPart.FindString(rest)
		rest = rest[len(part):]
		times := time.Duration(1) // Go doesn't support days, weeks and years
		if number, ok := strings.CutSuffix(part, "d"); ok {
			part, times = number+"h", hoursPerDay
		} else if number, ok := strings.CutSuffix(part, "w"); ok {
			part, times = number+"h", 7*hoursPerDay
		} else if number, ok := strings.CutSuffix(part, "y"); ok {
			part, times = number+"h", 365*hoursPerDay
		}
		d, err := time.ParseDuration(part)
		if err != nil {
			return 0, err
		}
		if d > (math.MaxInt64-total)/times {
			return 0, strconv.ErrRange
		}
		total += d * times
	}
	if negative {
		total = -total
	}
	return total, nil
}

// DurationText returns a positive duration in the largest unit that divides it, such as 90m or 14d.
func DurationText(d time.Duration) string {
	for _, unit := range []struct {
		length time.Duration
		name   string
	}{{fullDay, "d"}, {time.Hour, "h"}, {time.Minute, "m"}, {time.Second, "s"}, {time.Millisecond, "ms"}} {
		if d%unit.length == 0 {
			return strconv.FormatInt(int64(d/unit.length), 10) + unit.name
		}
	}
	return strconv.FormatInt(int64(d), 10) + "ns"
}
