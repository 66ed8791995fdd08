package store

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// A meter lacks the events that retention had removed before it could count them. The topics' [layout.RemovedTimes] keep
// growing over events that the meter has counted, so the store saves their plausible span when the meter gets ready: the
// least and the greatest timestamp, each as a u64.
//
// Only reads depend on the span. Earlier versions skip its key and don't write it, so it isn't part of the digest.

const unseenTimesLen = 2 * 8

// needsUnseenTimes leaves out the meters of earlier versions, even if their entries are replayed, because a program
// that reads them may take a new warning for an error.
func needsUnseenTimes(m *meter.State) bool { return m.IsReady() && m.Unseen > 0 && !m.Created.IsZero() }

// noteUnseenTimes saves the span after the last step of a backfill.
func (t *meterTxn) noteUnseenTimes(m *meter.State) error {
	if !needsUnseenTimes(m) {
		return nil
	}
	isWanted := eval.NewTopicFilter(m.Where)
	all := layout.Never
	for id := range t.topics.count() {
		topic := t.topics.current(id)
		if !m.Topics.Match(topic.Name) || !isWanted(topic.Name) {
			continue
		}
		times, err := t.timesRemovedFrom(id, topic)
		if err != nil {
			return err
		}
		span := times.Plausible()
		if span.IsEmpty() && times.Least <= layout.InstantOf(m.Created) { // The sender's clock was ahead, but those dates have come.
			span = times.Span
		}
		all = all.Union(span)
	}
	value := binary.BigEndian.AppendUint64(nil, uint64(all.Least))
	value = binary.BigEndian.AppendUint64(value, uint64(all.Greatest))
	return t.batch.Set(meterKey(metaUnseenTimes, m.Number), value, nil)
}

// MeterMayLackRemoved reports whether the selected windows may lack events that retention had removed before the meter
// could count them, and when the last of those happened. It returns false if an earlier version has created the meter, or has
// counted its earlier events.
func (s *Store) MeterMayLackRemoved(m *meter.State, selection *eval.Selection) (through time.Time, lacks bool, _ error) {
	times, isKnown, err := s.unseenTimes(m)
	if err != nil || !isKnown {
		return time.Time{}, false, err
	}
	// Version 0.14.0 has saved the whole span, which one wrong date can stretch to 2099.
	times.Greatest = min(times.Greatest, layout.InstantOf(m.Created))
	through = times.Greatest.Time()
	// Without windows, the meter lacks the events whatever their dates were.
	if m.Window != "" && times.IsEmpty() {
		return through, false, nil
	}
	return through, selection.HasAnyWindow(times.Least.Time(), through), nil
}

func (s *Store) unseenTimes(m *meter.State) (times layout.Span, isKnown bool, _ error) {
	if !needsUnseenTimes(m) {
		return times, false, nil
	}
	gen, err := s.borrow()
	if err != nil {
		return times, false, err
	}
	defer s.giveBack()
	value, err := view.GetIfAny(gen.db, meterKey(metaUnseenTimes, m.Number))
	if err != nil || value == nil {
		return times, false, err
	}
	if len(value) != unseenTimesLen {
		return times, false, fmt.Errorf("%w: times %x of the events that the meter %s lacks", oncelog.ErrCorrupt, value, m.Name)
	}
	times.Least = layout.Instant(binary.BigEndian.Uint64(value))
	times.Greatest = layout.Instant(binary.BigEndian.Uint64(value[8:]))
	return times, true, nil
}
