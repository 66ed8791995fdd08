package store

import (
	"slices"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// Limits, balances and thresholds need their rows while an event is decided. Loading them one by one would wait for memory
// or for the disk each time. So the meters read a large batch ahead, in parts, and the rows of each part are loaded together.
//
// No result depends on this: a reading only depends on the event and the meter, meters only change between batches, and
// a row that is only opened or loaded isn't written.

const (
	// sortedLoad is the smallest batch that is read ahead.
	sortedLoad = 64
	// aheadEvents is the size of a part. It limits the memory for measurements.
	aheadEvents = 1024
)

// measurement is what a meter has found in an event.
type measurement struct {
	// takes means that the event has one of the meter's topics, and meets its conditions. Only
	// then are reading and row set. row is nil if the event has an overlong text, or is late.
	takes   bool
	reading eval.Reading
	row     *openRow
}

// readAhead is the batch that is being decided, if that is worth reading ahead.
type readAhead struct {
	// part has the events that were read last, and rest those after them. next is an index in part.
	part, rest []stagedEvent
	next       int
	hasLimits  bool
	// isRead has an element for each event of the part, and measurements one for each event and meter.
	isRead       [aheadEvents]bool
	measurements []measurement
}

// expect announces a batch, whose events will be measured in order.
func (m *metering) expect(events []stagedEvent, hasLimits bool) {
	a := &m.ahead
	a.part, a.rest = nil, nil
	a.hasLimits = hasLimits
	if len(events) >= sortedLoad && (hasLimits || slices.ContainsFunc(m.all, (*liveMeter).needsRowsEarly)) {
		a.rest = events
	}
}

// needsRowsEarly reports whether even an event without limits needs its row.
func (m *liveMeter) needsRowsEarly() bool { return m.IsBalance() || m.Thresholds != nil }

// takeMeasurements gives the meters their measurements of an event, and reports whether it was read ahead. It skips the
// batch's earlier events, because some, such as most duplicates, are never measured.
func (t *meterTxn) takeMeasurements(r layout.Record) (isRead bool) {
	a := &t.ahead
	for a.next < len(a.part) || t.readNextPart() {
		n := a.next
		a.next++
		if isSameRecord := &a.part[n].record[0] == &r[0]; isSameRecord {
			t.turnTo(n)
			return a.isRead[n]
		}
	}
	return false
}

// turnTo makes the meters use the measurements of the event at an index of the part.
func (m *metering) turnTo(event int) {
	for i, live := range m.all {
		live.measurement = &m.ahead.measurements[event*len(m.all)+i]
	}
}

// readNextPart measures the next events, and loads the rows that deciding them needs. It returns false if none is left.
func (t *meterTxn) readNextPart() bool {
	a := &t.ahead
	if len(a.rest) == 0 {
		return false
	}
	a.part = a.rest[:min(aheadEvents, len(a.rest))]
	a.rest = a.rest[len(a.part):]
	a.next = 0
	size := len(a.part) * len(t.all)
	a.measurements = slices.Grow(a.measurements[:0], size)[:size]

	firstNew := len(t.rows.all)
	for n, e := range a.part {
		// Without limits, a duplicate needs no row.
		a.isRead[n] = a.hasLimits || t.slots[e.slot].ID == 0
		if a.isRead[n] {
			t.turnTo(n)
			t.readForAll(e.record)
		}
	}
	needed := t.rows.sorted(firstNew)
	if !a.hasLimits {
		needed = slices.DeleteFunc(needed, func(row sortedRow) bool { return row.balance == nil && !row.isWatched })
	}
	for row := range prefetching(&t.rowCache, needed) {
		if err := t.loadRow(row); err != nil {
			t.err = err
		}
	}
	return true
}
