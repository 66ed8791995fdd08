package eventfile

import "time"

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
