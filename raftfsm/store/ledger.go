package store

import (
	"fmt"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// This file writes the ledger of package meter to the database, and loads it. The ledger is in memory, so
// only a start and a snapshot read the holds' keys.

// writeHolds adds the ledger's changes to the Pebble batch, and to the applied state.
func (t *meterTxn) writeHolds() error {
	if !t.applied.holds.used {
		return nil
	}
	ledger := &t.holds
	if err := growBatch(t.batch, ledger.ChangedHolds()); err != nil {
		return err
	}
	added, err := commitLedger(ledger, t.batch)
	t.applied.holds.hash += added
	t.applied.holds.HoldCounts = ledger.HoldCounts
	return err
}

// growBatch grows a batch for very many changes in one step. Doubling it again and again would take up to
// four times the memory.
func growBatch(batch *pebble.Batch, changes []meter.HoldChange) error {
	if len(changes) <= meter.MaxHolds/10 {
		return nil
	}
	const keyBytes = 64 // an estimate, which includes the keys of the held sums
	size := len(changes) * keyBytes
	for i := range changes {
		if !changes[i].Removed {
			size += len(changes[i].Value)
		}
	}
	return batch.SetRepr(slices.Grow(batch.Repr(), size))
}

// commitLedger adds the ledger's changes to a batch. It returns what they add to the hash of the holds.
func commitLedger(l *meter.Ledger, batch *pebble.Batch) (added uint64, err error) {
	defer l.Commit()
	var key, value []byte
	changes := l.ChangedHolds()
	for i, c := range changes {
		key = c.AppendKey(append(key[:0], kindHold))
		value = append(value[:0], c.Value...)
		switch {
		case !c.Removed:
			added += hashEntry(key, value)
			err = batch.Set(key, value, nil)
		case i+1 < len(changes) && changes[i+1].Replaces(&c): // the next Set overwrites the key
			added -= hashEntry(key, value)
		default:
			added -= hashEntry(key, value)
			err = batch.Delete(key, nil)
		}
		if err != nil {
			return 0, err
		}
	}
	for c := range l.ChangedRows() { // each row has its own key, so the order doesn't matter
		// A sum of zero has no key and no hash. So a hold that begins and ends in one transaction leaves the
		// same state as on a node that applied it in two.
		key = append(append(key[:0], kindHeld), c.Row...)
		if c.Before.Exceeds(eval.Amount{}) {
			value = c.Before.AppendTo(value[:0])
			added -= hashEntry(key, value)
		}
		if c.After.Exceeds(eval.Amount{}) {
			value = c.After.AppendTo(value[:0])
			added += hashEntry(key, value)
			err = batch.Set(key, value, nil)
		} else if c.Before.Exceeds(eval.Amount{}) {
			err = batch.Delete(key, nil)
		}
		if err != nil {
			return 0, err
		}
	}
	return added, nil
}

// forgetHeld drops what is held in some rows. The ledger has to look through all holds for that, and a
// request can name thousands of ranges. Most have nothing held, which the sorted keys show much sooner.
func (t *meterTxn) forgetHeld(rows meter.Prefix) error {
	ledger := &t.holds
	if ledger.Open() == 0 {
		return nil
	}
	keys := prefixRange(kindHeld, rows)
	bounds := &pebble.IterOptions{LowerBound: keys.Start, UpperBound: keys.End}
	isHeld, err := view.Iterate(t.db, bounds, func(it *pebble.Iterator) (bool, error) { return it.First(), nil })
	prefix := string(rows)
	for c := range ledger.ChangedRows() { // the database lacks this transaction's holds
		if isHeld || strings.HasPrefix(c.Row, prefix) {
			isHeld = true
			break
		}
	}
	if isHeld {
		ledger.Forget(rows)
	}
	return err
}

var errHolds = fmt.Errorf("%w: a hold is damaged or missing", oncelog.ErrCorrupt)

// readLedger reads the open holds. It checks them and the held sums against the hash.
func readLedger(db pebble.Reader, state *holdsState) (meter.Ledger, error) {
	l := meter.Ledger{HoldCounts: state.HoldCounts}
	if state.Open() == 0 {
		return l, nil
	}
	holds, err := loadKeys(db, kindHold, l.Load)
	if err != nil {
		return l, err
	}
	sums, err := loadKeys(db, kindHeld, l.LoadHeld)
	if err != nil {
		return l, err
	}
	// Decisions only consult the ledger from now on, so a lost hold would let this node admit events that the
	// others refuse.
	if holds+sums != state.hash {
		return l, errHolds
	}
	return l, nil
}

// loadKeys calls load for each key of a kind, without its first byte. It returns the sum of their hashes.
func loadKeys(db pebble.Reader, kind byte, load func(key, value []byte) error) (uint64, error) {
	return view.Iterate(db, layout.KeysOf(kind), func(it *pebble.Iterator) (hash uint64, err error) {
		for ok := it.First(); ok; ok = it.Next() {
			value, err := it.ValueAndErr()
			if err != nil {
				return 0, err
			}
			if err := load(it.Key()[1:], value); err != nil {
				return 0, err
			}
			hash += hashEntry(it.Key(), value)
		}
		return hash, nil
	})
}
