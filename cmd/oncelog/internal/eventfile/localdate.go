package eventfile

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// localDate is a timestamp that files have, but the API rejects, such as 14.11.2026 or Mar 14, 2026 3:05 PM.
type localDate struct {
	text          string
	first, second int
	year          string
	// isClear is set if the form shows that first is the day, whatever the order of the input's other dates.
	isClear bool
	// clock is the time of day as in ISO 8601, and zone is what follows it. Both can be "".
	clock, zone string
}

var (
	localDateForm = regexp.MustCompile(`(?i)^(?:(\d\d?)[./-](\d\d?)[./-](\d{4}|\d\d)` +
		`|(20\d{6}|[a-z]{3,9} \d\d?,? \d{4}|\d\d?[ -][a-z]{3,9}[ -]\d{4}))` +
		`(?:(?:,?[ T]+| at )(\d\d?)(:[\d:.,]+)(?:\pZ?([AP]M)\b)?(.*))?$`)
	// compactClock matches a time of day without colons, as in 20260314150500.
	compactClock    = regexp.MustCompile(`^(20\d{6})[ T]?(\d\d)(\d\d)(\d\d)`)
	clearLayouts    = []string{"20060102", "Jan 2 2006", "January 2 2006", "2 Jan 2006", "2 January 2006"}
	withPlainSpaces = strings.NewReplacer(",", "", "-", " ").Replace
)

func parseLocalDate(text string) (d localDate, ok bool) {
	parts := localDateForm.FindStringSubmatch(compactClock.ReplaceAllString(strings.TrimSpace(text), "$1 $2:$3:$4"))
	if parts == nil {
		return d, false
	}
	number := func(i int) int {
		n, _ := strconv.Atoi(parts[i]) // it has only digits
		return n
	}
	d = localDate{text: parts[0], first: number(1), second: number(2), year: parts[3], zone: parts[8]}
	if parts[5] != "" {
		d.clock = fmt.Sprintf("T%02d%s", hourOfDay(number(5), parts[7]), parts[6])
	}
	if parts[4] == "" {
		return d, true
	}
	for _, layout := range clearLayouts {
		if day, err := time.Parse(layout, withPlainSpaces(parts[4])); err == nil {
			d.first, d.second, d.year, d.isClear = day.Day(), int(day.Month()), day.Format("2006"), true
			return d, true
		}
	}
	return d, false
}

// hourOfDay converts an hour that half, which is AM, PM or "", follows.
func hourOfDay(hour int, half string) int {
	switch {
	case strings.EqualFold(half, "AM") && hour == 12:
		return 0
	case strings.EqualFold(half, "PM") && hour < 12:
		return hour + 12
	}
	return hour
}

// iso returns the date as ISO 8601 writes it.
func (d localDate) iso(order DateOrder) string {
	day, month := d.first, d.second
	if order == MonthFirst && !d.isClear {
		day, month = month, day
	}
	if len(d.year) == 2 {
		short, _ := time.Parse("06", d.year) // It has only digits.
		d.year = short.Format("2006")
	}
	return fmt.Sprintf("%s-%02d-%02d%s%s", d.year, month, day, d.clock, d.zone)
}

func (d localDate) fits(order DateOrder) bool {
	_, err := oncelog.ParseTimestamp(d.iso(order))
	return err == nil
}

// timeIn returns the time in a cell that no flag names, if the cell seems to have one.
func timeIn(cell string, order DateOrder) (time.Time, bool) {
	if at, err := oncelog.ParseTimestamp(cell); err == nil {
		// Any amount passes for a Unix time, but hardly for one of this century.
		return at, at.Year()/100 == 20 || !isPlainNumber(strings.TrimSpace(cell))
	}
	date, ok := parseLocalDate(cell)
	if !ok {
		return time.Time{}, false
	}
	date.zone = "" // A name such as PST has no certain offset, but hardly affects the order of rows.
	at, err := oncelog.ParseTimestamp(date.iso(order))
	return at, err == nil
}

// isTime reports whether a cell has a time in either order.
func isTime(cell string) bool {
	if _, dayFirst := timeIn(cell, DayFirst); dayFirst {
		return true
	}
	_, monthFirst := timeIn(cell, MonthFirst)
	return monthFirst
}

// isValidTime is like isTime, but rejects a time that is followed by something other than an offset, such as PST.
func isValidTime(cell string) bool {
	_, err := oncelog.ParseTimestamp(cell)
	date, isLocal := parseLocalDate(cell)
	return err == nil || isLocal && (date.fits(DayFirst) || date.fits(MonthFirst))
}

// isUnixTime reports whether a cell is a number that can be read as a Unix time. A date such as 20260314 isn't one.
func isUnixTime(cell string) bool {
	if !DecimalPoint.isNormal(strings.TrimSpace(cell)) {
		return false
	}
	_, err := oncelog.ParseTimestamp(cell)
	return err == nil
}
