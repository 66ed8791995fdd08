package cli

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// asMonths returns the duration to write if a text such as 13m is probably meant as months, or else "". Round minutes such
// as 15m are plausible, unless they would be whole years.
func asMonths(text string) string {
	digits, isMinutes := strings.CutSuffix(text, "m")
	switch n, err := strconv.Atoi(digits); {
	case !isMinutes || err != nil || n <= 0 || n > 120:
	case n%12 == 0:
		return fmt.Sprintf("%dy", n/12)
	case n%5 != 0:
		return fmt.Sprintf("%dd", 30*n)
	}
	return ""
}

// minutesAsMonths matches an m where a date has its months, as in 1y6m or 6m15d.
var minutesAsMonths = regexp.MustCompile(`y[0-9.]+m($|[^s])|m[0-9.]+[wd]`)

// CheckMinutes returns a [*query.Error] if a parameter's duration has an m that probably stands for months. On its own,
// an m is only rejected if expectsLong is set.
func CheckMinutes(parameter, text string, expectsLong bool) error {
	detail := "m means minutes; for months, write a number of days, such as "
	switch months := asMonths(text); {
	case months != "" && expectsLong:
		detail += fmt.Sprintf("%s, and for minutes, write %s", months, InSeconds(text))
	case minutesAsMonths.MatchString(text):
		detail += "90d"
	default:
		return nil
	}
	return &query.Error{Parameter: parameter, Value: text, Detail: detail}
}

// CheckRuleMinutes is [CheckMinutes] for the durations of a rule.
func CheckRuleMinutes(maxAge, keepKeys string) error {
	if err := CheckMinutes("max-age", maxAge, true); err != nil {
		return err
	}
	return CheckMinutes("keep-keys", keepKeys, false)
}

// CheckKeepMinutes is [CheckMinutes] for a meter's keep. Minutes are plausible if its windows are shorter than a day.
func CheckKeepMinutes(m *oncelog.Meter, keep string) error {
	length, err := query.ParseDuration(m.Window)
	hasShortWindows := m.Window == "minute" || m.Window == "hour" || err == nil && length < 24*time.Hour
	return CheckMinutes("keep", keep, !hasShortWindows)
}

// InSeconds returns a valid duration in seconds, which nobody mistakes for months.
func InSeconds(text string) string {
	d, _ := query.ParseDuration(text)
	return fmt.Sprintf("%ds", d/time.Second)
}
