package eventfile

import (
	"bytes"
	"fmt"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// Rewrites notices that a provider may have changed old rows, which get new ids with [Payloads.AnyOrder].
type Rewrites struct {
	// HasTimestamps is set with [Payloads.Time]. Otherwise, a row's time is in the first column that has had one.
	HasTimestamps bool

	column string
	rows   int
	// line is where the row with oldestStored begins, or 0.
	line                          int
	oldestStored, newestDuplicate time.Time
}

// Add takes the event of a row, and its outcome.
func (r *Rewrites) Add(e *oncelog.Event, line int, status oncelog.Status) {
	r.rows++
	switch at, ok := r.timeOf(e); {
	case !ok:
	case status == oncelog.Duplicate && at.After(r.newestDuplicate):
		r.newestDuplicate = at
	case status == oncelog.Stored && (r.line == 0 || at.Before(r.oldestStored)):
		r.oldestStored, r.line = at, line
	}
}

func (r *Rewrites) timeOf(e *oncelog.Event) (time.Time, bool) {
	if r.HasTimestamps || r.column == "" && r.rows > trendRows {
		return e.Timestamp, r.HasTimestamps
	}
	cells := jsontext.NewDecoder(bytes.NewBuffer(e.Payload))
	next := func() string {
		token, _ := cells.ReadToken() // payloadOf has written a flat object
		return token.String()
	}
	for next(); cells.PeekKind() == '"'; {
		column, cell := next(), next()
		if r.column != "" && column != r.column {
			continue
		}
		dayFirst, isDayFirst := timeIn(cell, DayFirst)
		monthFirst, isMonthFirst := timeIn(cell, MonthFirst)
		if isDayFirst {
			r.column = column
			return dayFirst, !isMonthFirst || dayFirst.Equal(monthFirst) // 03/04/2026 proves nothing
		}
		if isMonthFirst {
			r.column = column
			return monthFirst, true
		}
	}
	return time.Time{}, false
}

// Warning returns a text if a stored row is older than a duplicate, or else "".
func (r *Rewrites) Warning() string {
	if r.line == 0 || !r.oldestStored.Before(r.newestDuplicate) {
		return ""
	}
	return fmt.Sprintf("line %d was stored as new, although it's older than rows that were already loaded. "+
		"If the provider has changed old rows, they now count twice; in that case, load the table into a new topic, "+
		"with --event-id-from for each column that identifies a row", r.line)
}
