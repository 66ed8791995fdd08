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

// This file finds minutes that were meant as months. The kinds of durations only differ in how many months are plausible.

// anyMonths is that number for something that may be kept for years.
const anyMonths = 120

// minutesInDate matches an m where a date has its months, as in 1y6m or 6m15d.
var minutesInDate = regexp.MustCompile(`y[0-9.]+m($|[^s])|m[0-9.]+[wd]`)

// checkMinutes returns an [*Error] if the m in a duration probably stands for months. Round minutes such as 15m are
// plausible, unless they would be whole years.
func checkMinutes(parameter, text string, mostMonths int) error {
	digits, isMinutes := strings.CutSuffix(text, "m")
	n, _ := strconv.Atoi(digits) // anything else gives 0
	months := fmt.Sprintf("a number of days, such as %dd", 30*n)
	switch {
	case minutesInDate.MatchString(text):
		return &Error{Parameter: parameter, Value: text, Detail: "m means minutes; for months, write a number of days, such as 90d"}
	case !isMinutes || n <= 0 || n > mostMonths || n%5 == 0 && n%12 != 0:
		return nil
	case parameter == "window":
		months = "month"
	case n%12 == 0:
		months = fmt.Sprintf("%dy", n/12)
	}
	detail := fmt.Sprintf("m means minutes; for months, write %s, and for minutes, write %s", months, InSeconds(text))
	return &Error{Parameter: parameter, Value: text, Detail: detail}
}

// CheckWindow returns an [*Error] if a meter's window, such as 1m, was probably meant as months.
func CheckWindow(m *oncelog.Meter) error {
	const shortestMonth = 28 * 24 * time.Hour
	if keep, _ := ParseDuration(m.Keep); keep < shortestMonth {
		return nil
	}
	return checkMinutes("window", m.Window, 12)
}

// CheckKeepMinutes is like [CheckWindow] for a meter's keep. Minutes are plausible if its windows are shorter than a day.
func CheckKeepMinutes(m *oncelog.Meter, keep string) error {
	length, err := ParseDuration(m.Window)
	if m.Window == "minute" || m.Window == "hour" || err == nil && length < 24*time.Hour {
		return checkMinutes("keep", keep, 0)
	}
	return checkMinutes("keep", keep, anyMonths)
}

// CheckRuleMinutes is like [CheckWindow] for the durations of a retention rule.
func CheckRuleMinutes(maxAge, keepKeys string) error {
	return cmp.Or(checkMinutes("max-age", maxAge, anyMonths), checkMinutes("keep-keys", keepKeys, 0))
}

// InSeconds returns a valid duration in seconds, which nobody mistakes for months.
func InSeconds(text string) string {
	d, _ := ParseDuration(text)
	return fmt.Sprintf("%ds", d/time.Second)
}
