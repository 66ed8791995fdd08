package eval

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
)

// Rows for empty windows take no memory. They are generated while the result is read, by going through
// all windows, and through all groups in each window.

// span is the time range for empty rows; see [oncelog.Aggregation.Empty]. Each time may be zero.
type span struct{ since, until, atLeastUntil time.Time }

// oneOfEachGroup returns one of the rows of each group, in the order that groups have within a window.
func (t *table) oneOfEachGroup(rows []sortedRow) []sortedRow {
	groups := slices.Clone(rows)
	slices.SortFunc(groups, t.compareGroups)
	return slices.CompactFunc(groups, func(a, b sortedRow) bool { return t.compareGroups(a, b) == 0 })
}

// addGroup makes sure that a group has rows.
func (r *Result) addGroup(group Group) {
	if r.table.plan.window.period == noWindow {
		r.table.row(group)
		return
	}
	for window := range r.windows() {
		r.table.row(append(binary.BigEndian.AppendUint64(nil, window), group...))
		return // one row is enough
	}
}

// windows yields the windows of the span and those with events, in order, in the form of [sortedRow].
func (r *Result) windows() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		c, rest := clock{window: r.table.plan.window}, r.order
		// reach yields the windows with events before a window, and skips their rows and its own. There
		// are only such windows if the zone's clock was set back across the start of the span.
		reach := func(window uint64) bool {
			for len(rest) > 0 && rest[0].window <= window {
				passed := rest[0].window
				for len(rest) > 0 && rest[0].window == passed {
					rest = rest[1:]
				}
				if passed < window && !yield(passed) {
					return false
				}
			}
			return yield(window)
		}
		for key := range c.keys(r.bounds()) {
			if !reach(uint64(key) ^ 1<<63) {
				return
			}
		}
		if len(rest) > 0 { // whatever the span is, no event may be lost
			reach(rest[len(rest)-1].window)
		}
	}
}

// bounds returns the span in nanoseconds. Where it's open, the rows with events decide.
func (r *Result) bounds() (since, until int64) {
	p := r.table.plan
	s, first, last := p.empty, endOfTime, startOfTime
	if len(r.order) > 0 {
		first, last = p.window.start(r.order[0].windowKey()), p.window.start(r.order[len(r.order)-1].windowKey())
	}
	since, until = nanosOf(s.since), nanosOf(s.until)
	if s.since.IsZero() {
		since = nanosOf(first)
	}
	if s.until.IsZero() {
		until = max(nanosOf(last.Add(1)), nanosOf(s.atLeastUntil))
	}
	return since, until
}

// CheckRows returns an [oncelog.ErrTooManyGroups] if the empty windows give the result too many rows.
func (r *Result) CheckRows() error {
	if r.table.plan.empty == nil {
		return nil
	}
	rows := 0
	for range r.windows() {
		rows += max(1, len(r.groups))
		if rows > oncelog.MaxRowsWithEmpty {
			return fmt.Errorf("%w: with the empty windows, there are more than %d rows; "+
				"use a longer window or a shorter time range, or keep fewer groups with top",
				oncelog.ErrTooManyGroups, oncelog.MaxRowsWithEmpty)
		}
	}
	return nil
}

// allRows yields the rows of the response, and whether each has events. A row without events has the
// number of another row of its group.
func (r *Result) allRows() iter.Seq2[sortedRow, bool] {
	return func(yield func(sortedRow, bool) bool) {
		t, rest := &r.table, r.order
		if t.plan.empty == nil {
			for len(rest) > 0 && yield(rest[0], true) {
				rest = rest[1:]
			}
			return
		}
		groups := r.groups
		if len(t.plan.by) == 0 {
			groups = make([]sortedRow, 1) // this group exists even if no event matches
		}
		for window := range r.windows() {
			for _, row := range groups {
				hasEvents := len(rest) > 0 && rest[0].window == window && t.compareGroups(rest[0], row) == 0
				row.window = window
				if hasEvents {
					row, rest = rest[0], rest[1:]
				}
				if !yield(row, hasEvents) {
					return
				}
			}
		}
	}
}

// appendEmptyValues appends the result of each function for no events.
func (p *plan) appendEmptyValues(dst []oncelog.Value) []oncelog.Value {
	for _, f := range p.functions {
		dst = append(dst, new(tally).result(f))
	}
	return dst
}
