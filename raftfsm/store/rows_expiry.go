package store

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Rows are sorted by their group first, so the expired ones are spread over all of a meter's keys. Only the leader
// searches for them, and the log carries their keys. That bounds the state machine's work for each entry, and makes it
// independent of how a node divides the log into transactions. Each row adds 24 bytes to the Raft log and the backups,
// and 16 more for each further field.

// ErrHorizonMoved means that a read has visited no rows, because some of its windows have expired. Narrow the selection
// with [eval.Selection.StartAt], and read again.
var ErrHorizonMoved = fmt.Errorf("%w: the meter's horizon has passed the first selected window", oncelog.ErrExpired)

// RetentionChange changes the [meter.Retention] of a meter with windows, or removes expired rows.
type RetentionChange struct {
	Meter uint32
	Kind  RetentionChangeKind
	// Keep is for SetKeep and AdvanceHorizon, Horizon for AdvanceHorizon, and Rows for RemoveRows.
	Keep    time.Duration
	Horizon time.Time
	Rows    ExpiredRows
}

// RetentionChangeKind selects the effect of a [RetentionChange].
type RetentionChangeKind uint8

const (
	// SetKeep sets how long rows stay, and ends a pause.
	SetKeep RetentionChangeKind = 1 + iota
	// PauseKeep stops the horizon until the next SetKeep.
	PauseKeep
	// AdvanceHorizon is [meter.Retention.Advance].
	AdvanceHorizon
	// RemoveRows deletes those of some rows that have expired.
	RemoveRows
)

// ExpiredRows has the keys of some rows of one meter, one after the other, without the meter's number.
type ExpiredRows []byte

// ExpiredRowBytes returns the length of each key in a meter's [ExpiredRows].
func ExpiredRowBytes(m *meter.Meter) int { return len(m.By)*meter.HashBytes + 8 }

func (t *meterTxn) changeRetention(c *RetentionChange) {
	m := t.find(c.Meter)
	if m == nil {
		return
	}
	switch c.Kind {
	case SetKeep:
		m.Retention.Keep = c.Keep
		m.Retention.IsPaused = false
	case PauseKeep:
		m.Retention.IsPaused = m.Retention.Keep > 0
	case AdvanceHorizon:
		m.Retention.Advance(c.Keep, m.Plan.WindowOf(c.Horizon))
	case RemoveRows:
		t.markRemoved(m, c.Rows)
	}
}

// markRemoved makes writeRows delete some rows. It skips rows that haven't expired, so no entry can lose a count.
func (t *meterTxn) markRemoved(m *liveMeter, keys ExpiredRows) {
	rows, prefix, size := &t.rows, rowRange(meter.PrefixOf(m.Number)).Start, ExpiredRowBytes(m.Meter)
	for ; len(keys) >= size; keys = keys[size:] {
		spare := nextUnused(&rows.all)
		spare.key = append(append(spare.key[:0], prefix...), keys[:size]...)
		_, window, _ := meter.ParseKey(spare.key[1:]) // it has the right length
		if m.Retention.HasExpired(window) {
			cmp.Or(rows.add(spare), spare).isRemoved = true
		}
	}
}

// deleteExpired adds a row's deletion to the Pebble batch, and to its meter's hash. What is held in the row stays.
func (t *meterTxn) deleteExpired(m *liveMeter, row *openRow) error {
	t.rowCache.Drop(row.id)
	// Forgetting has already subtracted the hash of such a row.
	if t.rows.isDeleted(row.key) {
		return nil
	}
	// The cache won't do, because it lacks the texts that the hash covers.
	it, err := t.rowReader()
	if err != nil {
		return err
	}
	// These rows are close to each other, so this seek takes a few steps instead of asking each table's filter.
	found := it.SeekGE(row.key) && bytes.Equal(it.Key(), row.key)
	value, err := valueIf(found, it)
	if value == nil { // two leaders may have proposed the same row
		return err
	}
	m.RowsHash -= hashEntry(row.key, value)
	t.filter.removed++
	return t.batch.DeleteSized(row.key, uint32(len(value)), nil)
}

// rowsToPurge returns the rows whose files a purge must rewrite after some rows were forgotten. Expired rows are still
// in the files after their removal, and nobody knows their keys anymore.
func (t *meterTxn) rowsToPurge(forgotten meter.Prefix) meter.Prefix {
	if forgotten == nil {
		return nil
	}
	if m := t.find(forgotten.Meter()); m != nil && m.Retention.HasHorizon {
		return meter.PrefixOf(m.Number)
	}
	return forgotten
}

// FindExpiredRows returns a meter's expired rows, beginning at a key from an earlier call, or at nil. It stops after
// visiting most rows, and returns the key at which to continue, or nil after the last row.
func (s *Store) FindExpiredRows(
	ctx context.Context, m *meter.State, from []byte, most int,
) (found ExpiredRows, next []byte, err error) {
	gen, err := s.retain()
	if err != nil {
		return nil, nil, err
	}
	defer s.drop(gen)

	all := rowRange(meter.PrefixOf(m.Number))
	bounds := &pebble.IterOptions{LowerBound: all.Start, UpperBound: all.End}
	next, err = view.Iterate(gen.db, bounds, func(it *pebble.Iterator) ([]byte, error) {
		var nextGroup []byte
		it.SeekGE(from)
		for visited := 0; it.Valid() && ctx.Err() == nil; visited++ {
			key := it.Key()
			if visited == most {
				return slices.Clone(key), nil
			}
			_, window, err := meter.ParseKey(key[1:])
			if err != nil {
				return nil, err
			}
			if m.Retention.HasExpired(window) {
				found = append(found, key[len(all.Start):]...)
				it.NextPrefix()
				continue
			}
			// A key ends with its window, and the group's other windows are later ones.
			nextGroup = append(meter.AppendWindow(append(nextGroup[:0], key[:len(key)-8]...), math.MaxInt64), 0)
			it.SeekGE(nextGroup)
		}
		return nil, context.Cause(ctx)
	})
	return found, next, err
}
