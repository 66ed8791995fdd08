package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/version"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// This file keeps the meters' revisions and protection. They have their own key, so a definition never changes.

// ErrMeterChanged means that a meter has changed since the caller looked it up. Its rows may now contain other topics, and
// events that the caller's copy would read differently. Look it up again.
var ErrMeterChanged = errors.New("the meter has just changed")

// Revising is a change that [meter.Meter.Changed] accepts for an existing meter that is ready.
type Revising struct {
	Meter  uint32
	Change oncelog.MeterChange
}

// reviseMeter applies a change to the events after the current position.
func (t *meterTxn) reviseMeter(r *Revising) error {
	live := t.find(r.Meter)
	changed, err := live.Changed(r.Change, t.applied.Unique)
	if err != nil {
		return fmt.Errorf("changing the meter %s: %s", live.Name, err.Error()) // it's not a user's mistake
	}
	if err := t.deleteChanges(live.Meter); err != nil {
		return err
	}
	live.Meter = changed
	live.gauge = changed.Plan.NewGauge()
	t.updatePanel()
	if changed.EncodedChanges == nil {
		return nil
	}
	key := meterKey(metaChanges, r.Meter)
	t.applied.meters += hashEntry(key, changed.EncodedChanges)
	return t.batch.Set(key, changed.EncodedChanges, nil)
}

func (t *meterTxn) deleteChanges(m *meter.Meter) error {
	if m.EncodedChanges == nil {
		return nil
	}
	key := meterKey(metaChanges, m.Number)
	t.applied.meters -= hashEntry(key, m.EncodedChanges)
	return t.batch.Delete(key, nil)
}

// readChanges returns a meter with its stored revisions and protection.
func readChanges(it *pebble.Iterator, m *meter.Meter) (*meter.Meter, error) {
	value, err := valueIf(it.SeekPrefixGE(meterKey(metaChanges, m.Number)), it)
	if value == nil {
		return m, err
	}
	changed, err := m.WithChanges(value)
	if err != nil {
		return nil, fmt.Errorf("%w: the revisions of the meter %s: %s", oncelog.ErrCorrupt, m.Name, err.Error())
	}
	return changed, nil
}

// checkUnchanged returns [ErrMeterChanged] unless m is what the meter was at an iterator's commit.
func checkUnchanged(it *pebble.Iterator, applied *appliedState, m *meter.Meter) error {
	if applied.raised < version.Changes {
		return nil
	}
	value, err := valueIf(it.SeekPrefixGE(meterKey(metaChanges, m.Number)), it)
	if err == nil && !bytes.Equal(value, m.EncodedChanges) {
		return ErrMeterChanged
	}
	return err
}

// IsMeterReady reports whether a meter existed and had counted all earlier events at the last commit.
func (s *Store) IsMeterReady(number uint32) bool {
	return slices.ContainsFunc(s.Meters(), func(m meter.State) bool { return m.Number == number && m.IsReady() })
}
