package eventfile

import (
	"regexp"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// trendRows is how many rows are searched for times. After these, only the columns that have had one are read.
const trendRows = 100

// trends follows the direction of the times in a table without ids. If its newest rows come first, the next
// download begins with other rows, so a [rowChain] gives new ids to all of them.
type trends struct {
	columns []trend
	rows    int
}

// trend is the direction of one column. A date such as 03/04/2026 may have either order, so there is a trend for each.
type trend struct {
	name  string
	index int
	order DateOrder
	// last is the column's latest cell with a time.
	last         time.Time
	rises, falls int
}

// newTrends follows the column with the timestamp, or if that's nil, all columns.
func newTrends(columns []string, timestamp *Field) *trends {
	t := new(trends)
	for i, name := range columns {
		if timestamp == nil || timestamp.isColumn(name) {
			t.columns = append(t.columns, trend{name: name, index: i, order: DayFirst}, trend{name: name, index: i, order: MonthFirst})
		}
	}
	return t
}

func (t *trends) add(cells []string) {
	t.rows++
	for i := range t.columns {
		if c := &t.columns[i]; t.rows <= trendRows || !c.last.IsZero() {
			c.add(cells[c.index])
		}
	}
}

func (t *trend) add(cell string) {
	at, ok := timeIn(cell, t.order)
	switch {
	case !ok:
		return
	case t.last.IsZero():
	case at.After(t.last):
		t.rises++
	case at.Before(t.last):
		t.falls++
	}
	t.last = at
}

func timeIn(cell string, order DateOrder) (time.Time, bool) {
	if at, ok := parseOtherTime(cell); ok {
		return at, true
	}
	if at, err := oncelog.ParseTimestamp(cell); err == nil {
		// Any amount passes for a Unix time, but hardly for one of this century.
		return at, at.Year()/100 == 20 || !isPlainNumber(strings.TrimSpace(cell))
	}
	date, ok := parseLocalDate(cell)
	if !ok {
		return time.Time{}, false
	}
	at, err := date.in(order)
	return at, err == nil
}

// otherTimeForm matches a date such as 20260314, Mar 14, 2026 or 14-MAR-2026, and the time of day after it.
var otherTimeForm = regexp.MustCompile(`(?i)^(20\d{6}|[a-z]{3,9} \d\d?,? \d{4}|\d\d?[ -][a-z]{3,9}[ -]\d{4})` +
	`(?:(?:,? | at |T)?(\d\d?:\d\d(?::\d\d)?|\d{6})\pZ?([AP]M)?)?(?:$|[ Z+-])`)

var (
	otherDateLayouts  = []string{"20060102", "Jan 2 2006", "January 2 2006", "2 Jan 2006", "2 January 2006"}
	otherClockLayouts = []string{"", "15:04", "15:04:05", "150405", "3:04PM", "3:04:05PM"}
	withPlainSpaces   = strings.NewReplacer(",", "", "-", " ").Replace
)

// parseOtherTime parses the times that downloads have, but --timestamp-from doesn't accept. It ignores their zone,
// which hardly affects their order.
func parseOtherTime(cell string) (time.Time, bool) {
	parts := otherTimeForm.FindStringSubmatch(strings.TrimSpace(cell))
	if parts == nil {
		return time.Time{}, false
	}
	date, isDate := parseAny(otherDateLayouts, withPlainSpaces(parts[1]))
	clock, isClock := parseAny(otherClockLayouts, parts[2]+strings.ToUpper(parts[3]))
	return clock.AddDate(date.Year(), int(date.Month())-1, date.Day()-1), isDate && isClock
}

func parseAny(layouts []string, text string) (time.Time, bool) {
	for _, layout := range layouts {
		if at, err := time.Parse(layout, text); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}

// descending returns the name of a column whose times descend, or "".
func (t *trends) descending() string {
	for _, c := range t.columns {
		// Tables of either direction have a few rows out of order, and a column of birthdays falls half of the time.
		if c.falls > 3*c.rises {
			return c.name
		}
	}
	return ""
}
