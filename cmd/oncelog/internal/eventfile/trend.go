package eventfile

import (
	"slices"
	"strings"
	"time"
)

// trendRows is how many rows are searched for times. After these, only the columns that have had one are read.
const trendRows = 100

// trends follows the direction of the times in a table without ids. If its newest rows come first, the next
// download begins with other rows, so a [rowChain] gives new ids to all of them.
type trends struct {
	columns []trend
	rows    int
	// isTimestamp is set if the columns have the events' timestamp.
	isTimestamp bool
}

// trend is the direction of one column, or of a date and a time in several. A date such as 03/04/2026 may have either
// order, so there is a trend for each.
type trend struct {
	name    string
	indexes []int
	order   DateOrder
	// isRuledOut is set once a date has only been valid in the other order.
	isRuledOut bool
	// mayBeAmounts is set if the column isn't the timestamp, and has numbers. Sizes and amounts pass for Unix times too.
	mayBeAmounts bool
	// last is the column's latest cell with a time, and newest the greatest so far. older counts the cells that were before newest.
	last, newest        time.Time
	rises, falls, older int
}

// newTrends follows the columns with the timestamp, or if there are none, each column.
func newTrends(columns []string, timestamp []Field, given DateOrder) *trends {
	t := &trends{isTimestamp: len(timestamp) > 0}
	follow := func(indexes ...int) {
		for _, order := range []DateOrder{DayFirst, MonthFirst} {
			if given == "" || given == order {
				t.columns = append(t.columns, trend{name: columns[indexes[0]], indexes: indexes, order: order})
			}
		}
	}
	var indexes []int
	for _, f := range timestamp {
		indexes = append(indexes, slices.IndexFunc(columns, f.isColumn))
	}
	if t.isTimestamp {
		follow(indexes...)
		return t
	}
	for i := range columns {
		follow(i)
	}
	return t
}

func (t *trends) add(cells []string) {
	t.rows++
	for i := range t.columns {
		if c := &t.columns[i]; !c.isRuledOut && (t.rows <= trendRows || !c.last.IsZero()) {
			c.add(cells, t.isTimestamp)
		}
	}
}

func (t *trend) add(cells []string, isTimestamp bool) {
	var parts []string
	for _, i := range t.indexes {
		parts = append(parts, cells[i])
	}
	text := strings.Join(parts, " ")
	at, ok := timeIn(text, t.order)
	switch {
	case !ok:
		t.isRuledOut = isTime(text)
		return
	case t.last.IsZero():
		t.mayBeAmounts = !isTimestamp && isUnixTime(text)
	case at.After(t.last):
		t.rises++
	case at.Before(t.last):
		t.falls++
	}
	t.last = at
	if at.Before(t.newest) {
		t.older++
	} else {
		t.newest = at
	}
}

// descending returns the name of a column whose times may descend, or "", and whether that is clear.
func (t *trends) descending() (name string, isClear bool) {
	for _, c := range t.columns {
		// Tables of either direction have a few rows out of order, and a column of birthdays falls half of the time.
		if c.isRuledOut || c.falls <= 3*c.rises {
			continue
		}
		// One late row after a day's rows is the column's only step, but leaves few rows that are older.
		if 4*c.older > t.rows && !c.mayBeAmounts {
			return c.name, true
		}
		name = c.name
	}
	return name, false
}
