package store

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// This file writes the ledger of package meter to the database, and loads it. The ledger is in memory, so
// only a start and a snapshot read the holds' keys.

// writeHolds adds the ledger's changes to the Pebble batch, and to the applied state.
func (t *txn) writeHolds() error {
	if !t.applied.holds.used {
		return nil
	}
	ledger := &t.meters.holds
	added, err := commitLedger(ledger, func(key, value []byte) error {
		if value == nil {
			return t.batch.Delete(key, nil)
		}
		return t.batch.Set(key, value, nil)
	})
	t.applied.holds.hash += added
	t.applied.holds.HoldCounts = ledger.HoldCounts
	return err
}

// commitLedger calls write for each key that has changed, with nil for a key to delete. It returns what
// the changes add to the hash of the holds.
func commitLedger(l *meter.Ledger, write func(key, value []byte) error) (added uint64, err error) {
	defer l.Commit()
	var key, value []byte
	for _, c := range l.ChangedHolds() {
		key, value = c.AppendKey(append(key[:0], kindHold)), append(value[:0], c.Value...)
		if c.Removed {
			added, err = added-hashEntry(key, value), write(key, nil)
		} else {
			added, err = added+hashEntry(key, value), write(key, value)
		}
		if err != nil {
			return 0, err
		}
	}
	for c := range l.ChangedRows() { // each row has its own key, so the order doesn't matter
		key = append(append(key[:0], kindHeld), c.Row...)
		if c.Before.Exceeds(query.Amount{}) {
			value = c.Before.AppendTo(value[:0])
			added -= hashEntry(key, value)
		}
		if c.After.Exceeds(query.Amount{}) {
			value = c.After.AppendTo(value[:0])
			added, err = added+hashEntry(key, value), write(key, value)
		} else if c.Before.Exceeds(query.Amount{}) {
			err = write(key, nil)
		}
		if err != nil {
			return 0, err
		}
	}
	return added, nil
}

var errHolds = fmt.Errorf("%w: a hold is damaged or missing", oncelog.ErrCorrupt)

// readLedger reads the open holds. It adds up their shares again, and checks the result against the hash.
func readLedger(db pebble.Reader, state *holdsState) (meter.Ledger, error) {
	l := meter.Ledger{HoldCounts: state.HoldCounts}
	if state.Open() == 0 {
		return l, nil
	}
	hash, err := iterate(db, keysOf(kindHold), func(it *pebble.Iterator) (hash uint64, err error) {
		for ok, n := it.First(), 1; ok; n++ {
			value, err := it.ValueAndErr()
			if err == nil {
				err = l.Restore(it.Key()[1:], value)
			}
			if err != nil {
				return 0, err
			}
			// Noting all holds as changes at the same time would double their memory.
			if ok = it.Next(); !ok || n%meter.MaxExpiries == 0 {
				added, _ := commitLedger(&l, func(_, _ []byte) error { return nil })
				hash += added
			}
		}
		return hash, nil
	})
	if err == nil && hash != state.hash {
		err = errHolds
	}
	return l, err
}
