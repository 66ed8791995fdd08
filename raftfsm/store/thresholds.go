package store

import (
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/notice"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// This file keeps the meters' thresholds, and detects crossings with the rules of package notice. notices.go stores the
// notices.

// noticeTopics returns the topics of the thresholds that a step sets.
func (s *Step) noticeTopics() (topics []string) {
	for i := range s.Meters {
		if m := s.Meters[i].SetThresholds; m != nil && m.Thresholds != nil {
			topics = append(topics, m.Thresholds.Topic)
		}
	}
	return topics
}

// setThresholds gives an existing meter the thresholds of the state machine's copy.
func (t *meterTxn) setThresholds(m *meter.Meter) error {
	live := t.find(m.Number)
	if err := t.deleteThresholds(live.Meter); err != nil {
		return err
	}
	// Only the store's copy has the positions of the revisions.
	watched := *live.Meter
	watched.Thresholds, watched.EncodedThresholds = m.Thresholds, m.EncodedThresholds
	live.Meter = &watched
	live.noticeReader = m.Thresholds.NewReader()
	if m.Thresholds == nil {
		return nil
	}
	key := meterKey(metaThresholds, m.Number)
	t.applied.meters += hashEntry(key, m.EncodedThresholds)
	return t.batch.Set(key, m.EncodedThresholds, nil)
}

func (t *meterTxn) deleteThresholds(m *meter.Meter) error {
	if m.Thresholds == nil {
		return nil
	}
	key := meterKey(metaThresholds, m.Number)
	t.applied.meters -= hashEntry(key, m.EncodedThresholds)
	return t.batch.Delete(key, nil)
}

// readThresholds returns a meter with its stored thresholds.
func readThresholds(it *pebble.Iterator, m *meter.Meter) (*meter.Meter, error) {
	value, err := valueIf(it.SeekPrefixGE(meterKey(metaThresholds, m.Number)), it)
	if value == nil {
		return m, err
	}
	watched, err := m.WithThresholds(value)
	if err != nil {
		return nil, fmt.Errorf("%w: the thresholds of the meter %s: %s", oncelog.ErrCorrupt, m.Name, err.Error())
	}
	return watched, nil
}

// enterAndWatch is enter for a meter with thresholds. If the event crosses any, it queues a notice.
func (t *meterTxn) enterAndWatch(m *liveMeter, id uint64, e stagedEvent, processedAt int64) {
	row := t.watchedRow(m)
	if row == nil {
		t.enter(m, id, processedAt)
		return
	}
	if err := t.loadRow(row); err != nil {
		t.err = err
		return
	}
	var reached oncelog.Reached
	var after notice.Figures
	skipped := m.SkippedGrants
	switch {
	case m.Thresholds.HasNewRules():
		reached, after = t.enterBalance(m, row, id, processedAt)
	case m.IsBalance():
		reached, after = t.enterBalanceByOldRules(m, row, id, processedAt)
	default:
		reached, after = t.enterTotal(m, row, id, processedAt)
	}
	// A skipped grant changes nothing, so the group's next event will report an expiry.
	if reached == (oncelog.Reached{}) || m.SkippedGrants != skipped {
		return
	}
	now := time.Unix(0, processedAt)
	key := t.holdKey(e)
	c := notice.Crossing{Event: &t.event, Reached: reached, Figures: after, Cause: id, Key: key[:], ProcessedAt: now}
	if m.Window != "" {
		c.Window = m.Plan.WindowStart(m.reading.Window)
	}
	t.queueNotice(m.noticeReader, &c)
}

// enterTotal enters the current event into a plain meter. It returns what the event has crossed, and the row's new figures.
func (t *meterTxn) enterTotal(m *liveMeter, row *openRow, id uint64, processedAt int64) (oncelog.Reached, notice.Figures) {
	// Both have this event's quota, so changing a quota crosses nothing.
	before := notice.Figures{Used: row.Total, Of: m.noticeReader.Quota(&t.event)}
	t.enter(m, id, processedAt)
	after := notice.Figures{Used: row.Total, Of: before.Of}
	return m.Thresholds.Crossed(&before, &after), after
}

// enterBalance is enterTotal for a balance. It also reports what was crossed since the group's previous event.
func (t *meterTxn) enterBalance(m *liveMeter, row *openRow, id uint64, processedAt int64) (oncelog.Reached, notice.Figures) {
	b, skipped := row.balance, m.SkippedGrants
	clocks := notice.Clocks{
		Timestamp: time.Unix(0, t.event.Timestamp), Stamp: time.Unix(0, t.notices.stamp), ProcessedAt: time.Unix(0, processedAt),
	}
	last, now := clocks.Interval(b.Judged, m.Thresholds.Since)
	for _, at := range [...]time.Time{last, now} { // either can be the earlier one
		if err := t.archive.fetchUnexpired(b, row.key, at); err != nil {
			t.err = err
		}
	}
	before := b.AppendFigures(t.notices.figures[:0], last, now)
	t.notices.figures = before
	t.enter(m, id, processedAt)
	after := b.FiguresAt(now)
	// A skipped grant must leave the row alone: whether it's written depends on the transaction's other events.
	if m.SkippedGrants != skipped {
		return oncelog.Reached{}, after
	}
	// A leader that is far ahead would tell every customer that their allowance is gone. So the unconfirmed time is left to
	// the group's next event, unless that event would no longer see what the figures were short of.
	confirmed := clocks.Confirmed(last, now)
	if confirmed.Before(now) && m.Thresholds.AreShortOfSame(append(before, after), b.AppendFigures(nil, confirmed, now)) {
		b.Judged = confirmed
		return oncelog.Reached{}, after
	}
	b.Judged = now
	return m.Thresholds.CrossedFromAny(before, &after), after
}

// enterBalanceByOldRules is enterBalance for thresholds with the rules of version 0.9.0.
func (t *meterTxn) enterBalanceByOldRules(m *liveMeter, row *openRow, id uint64, processedAt int64) (oncelog.Reached, notice.Figures) {
	now := time.Unix(0, processedAt)
	before := row.balance.FiguresBefore(time.Unix(0, t.event.Timestamp), now)
	t.enter(m, id, processedAt)
	after := row.balance.FiguresAt(now)
	return m.Thresholds.Crossed(&before, &after), after
}

// watchedRow returns the row where the current event could cross a meter's thresholds, or nil.
func (t *meterTxn) watchedRow(m *liveMeter) *openRow {
	// A meter that is still counting lacks earlier events.
	if !m.IsReady() {
		return nil
	}
	if m.Grants != string(t.event.Topic) {
		return m.row
	}
	// measure opens no row for a grant. If this grant is faulty, enter will report it.
	if _, fault := m.ReadGrant(m.grantGauge, &t.event, &m.reading); fault != nil {
		return nil
	}
	return t.rows.open(m.Meter, &m.reading)
}
