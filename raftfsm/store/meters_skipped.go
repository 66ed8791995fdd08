package store

import (
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// This file tells [Options.OnSkipped] about new events that a meter couldn't measure. Nothing here is stored or hashed.

// skippedEvent is the transaction's latest event that a meter has skipped for one reason.
type skippedEvent struct {
	meter       *liveMeter
	reason      oncelog.SkipReason
	id          uint64
	processedAt int64
}

// isComplete reports whether a reading has everything that a bill needs. Further fields to group by are often optional.
func isComplete(r *eval.Reading) bool {
	return r.HasAmount && r.Missing != 0 && r.Overlong == eval.NoField
}

// noteSkipped notes what the current event lacks. It's new, and the meter takes it.
func (t *meterTxn) noteSkipped(m *liveMeter, id uint64, processedAt int64) {
	note := func(reason oncelog.SkipReason) {
		t.skipped = slices.DeleteFunc(t.skipped, func(e skippedEvent) bool { return e.meter == m && e.reason == reason })
		t.skipped = append(t.skipped, skippedEvent{m, reason, id, processedAt})
	}
	if m.isLate() {
		return
	}
	if m.reading.Overlong != eval.NoField {
		note(oncelog.SkipOverlong)
		return // the event is left out, whatever else it lacks
	}
	if m.reading.Missing == 0 {
		note(oncelog.SkipNoGroup)
	}
	if !m.reading.HasAmount {
		note(oncelog.SkipNoAmount)
	}
}

// reportSkipped reports the notes of a committed transaction, in log order.
func (t *meterTxn) reportSkipped(report func(meter uint32, s oncelog.SkippedUsage)) {
	for _, e := range t.skipped {
		report(e.meter.Number, oncelog.SkippedUsage{
			Meter: e.meter.Name, Reason: e.reason, Position: e.id, At: time.Unix(0, e.processedAt).UTC(),
		})
	}
}
