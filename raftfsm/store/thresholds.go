package store

import (
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/notice"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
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

// setThresholds replaces an existing meter with a copy that has other thresholds.
func (t *txn) setThresholds(m *meter.Meter) error {
	t.applied.raiseTo(version.Thresholds)
	live := t.meters.find(m.Number)
	if err := t.deleteThresholds(live.Meter); err != nil {
		return err
	}
	live.Meter = m
	live.noticeReader = m.Thresholds.NewReader()
	if m.Thresholds == nil {
		return nil
	}
	key := meterKey(metaThresholds, m.Number)
	t.applied.meters += hashEntry(key, m.EncodedThresholds)
	return t.batch.Set(key, m.EncodedThresholds, nil)
}

func (t *txn) deleteThresholds(m *meter.Meter) error {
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
func (t *txn) enterAndWatch(m *liveMeter, id uint64, e stagedEvent, processedAt int64) {
	row := t.watchedRow(m)
	if row == nil {
		t.enter(m, id, processedAt)
		return
	}
	if err := t.loadRow(row); err != nil {
		t.err = err
		return
	}
	now, skipped := time.Unix(0, processedAt), m.SkippedGrants
	var before, after notice.Figures
	if m.IsBalance() {
		before = row.balance.FiguresBefore(time.Unix(0, t.meters.event.Timestamp), now)
		t.enter(m, id, processedAt)
		after = row.balance.FiguresAt(now)
	} else {
		// Both have this event's quota, so changing a quota crosses nothing.
		before = notice.Figures{Used: row.Total, Of: m.noticeReader.Quota(&t.meters.event)}
		t.enter(m, id, processedAt)
		after = notice.Figures{Used: row.Total, Of: before.Of}
	}
	reached := m.Thresholds.Crossed(&before, &after)
	// A skipped grant archives nothing, so the group's next event will report an expiry.
	if reached == (oncelog.Reached{}) || m.SkippedGrants != skipped {
		return
	}
	key := t.holdKey(e)
	c := notice.Crossing{Event: &t.meters.event, Reached: reached, Figures: after, Cause: id, Key: key[:], ProcessedAt: now}
	if m.Window != "" {
		c.Window = m.Plan.WindowStart(m.reading.Window)
	}
	t.queueNotice(m.noticeReader, &c)
}

// watchedRow returns the row where the current event could cross a meter's thresholds, or nil.
func (t *txn) watchedRow(m *liveMeter) *openRow {
	// A meter that is still counting lacks earlier events.
	if !m.IsReady() {
		return nil
	}
	if m.Grants != string(t.meters.event.Topic) {
		return m.row
	}
	// measure opens no row for a grant. If this grant is faulty, enter will report it.
	if _, fault := m.ReadGrant(m.grantGauge, &t.meters.event, &m.reading); fault != nil {
		return nil
	}
	return t.meters.rows.open(m.Meter, &m.reading)
}
