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
}

// trend is the direction of one column, or of a date and a time in several. A date such as 03/04/2026 may have either
// order, so there is a trend for each.
type trend struct {
	name    string
	indexes []int
	order   DateOrder
	// isRuledOut is set once a date has only been valid in the other order.
	isRuledOut bool
	// last is the column's latest cell with a time.
	last         time.Time
	rises, falls int
}

// newTrends follows the columns with the timestamp, or if there are none, each column.
func newTrends(columns []string, timestamp []Field, given DateOrder) *trends {
	t := new(trends)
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
	if indexes != nil {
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
			c.add(cells)
		}
	}
}

func (t *trend) add(cells []string) {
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
	case at.After(t.last):
		t.rises++
	case at.Before(t.last):
		t.falls++
	}
	t.last = at
}

// descending returns the name of a column whose times descend, or "".
func (t *trends) descending() string {
	for _, c := range t.columns {
		// Tables of either direction have a few rows out of order, and a column of birthdays falls half of the time.
		if !c.isRuledOut && c.falls > 3*c.rises {
			return c.name
		}
	}
	return ""
}
