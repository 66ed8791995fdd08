package store

import (
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// openBalance is a group's balance, with the archived allowances that were needed so far. Fetching all of
// them would make a batch of grants take memory and time in proportion to its customers' history.
type openBalance struct {
	meter.StoredBalance
	// fetched has the archived allowances that were read from the database, even if they are dropped now.
	fetched []fetchedAllowance
}

type fetchedAllowance struct {
	meter.Period
	// hash is the hash of the entry in the database.
	hash uint64
}

// reset empties the balance, and keeps its memory.
func (b *openBalance) reset() {
	b.StoredBalance, b.fetched = meter.StoredBalance{Balance: meter.Balance{Allowances: b.Allowances[:0]}}, b.fetched[:0]
}

// parse sets the balance from a row's value, and returns the part that every meter's rows have.
func (b *openBalance) parse(value []byte) (rest []byte, err error) {
	b.fetched = b.fetched[:0]
	return b.ParseValue(value)
}

// allowanceKey returns the key of an archived allowance, given the key of its group's row.
func allowanceKey(row []byte, p meter.Period) []byte {
	return p.AppendKey(append([]byte{kindAllowance}, row[1:]...))
}

// allowanceReader fetches archived allowances. Its owner must call close.
type allowanceReader struct {
	// open returns an iterator that sees the same commit as the rows. It's called when one is first needed.
	open func() (*pebble.Iterator, error)
	it   *pebble.Iterator
}

// allowancesAt returns a reader for the commit that an iterator sees.
func allowancesAt(it *pebble.Iterator) allowanceReader {
	return allowanceReader{open: func() (*pebble.Iterator, error) { return it.Clone(pebble.CloneOptions{}) }}
}

func (r *allowanceReader) close() {
	if r.it != nil {
		_ = r.it.Close() // fetch has reported its errors
		r.it = nil
	}
}

// fetchValid adds the archived allowances that are valid at a time to the balance of a row.
func (r *allowanceReader) fetchValid(b *openBalance, row []byte, at time.Time) error {
	// All archived allowances have expired by Horizon, so only late usage has to read any.
	if !at.Before(b.Horizon) {
		return nil
	}
	// The keys are sorted by expiry, so this skips the allowances that expired earlier.
	return r.fetch(b, row, meter.Period{Expires: at}, oncelog.MaxAllowances, func(p meter.Period) bool {
		return p.Contains(at)
	})
}

// fetchForGrant adds what [meter.Balance.Grant] needs.
func (r *allowanceReader) fetchForGrant(b *openBalance, row []byte, g *meter.Grant) (err error) {
	if g.IsCredit() {
		return nil
	}
	// A grant adds to the allowance with the same period. Without fetching it, Grant would create it again.
	if b.IsArchived(g.Period) {
		err = r.fetch(b, row, g.Period, 1, func(p meter.Period) bool { return p.Compare(g.Period) == 0 })
	}
	// A full group makes room by dropping the allowance that expires first, which may be archived.
	if err == nil && b.Kept == oncelog.MaxAllowances {
		err = r.fetch(b, row, meter.Period{}, 1, anyPeriod)
	}
	return err
}

func (r *allowanceReader) fetchAll(b *openBalance, row []byte) error {
	return r.fetch(b, row, meter.Period{}, oncelog.MaxAllowances, anyPeriod)
}

func anyPeriod(meter.Period) bool { return true }

// fetch looks at up to count allowances that weren't fetched yet, from a period on, and adds the wanted ones.
func (r *allowanceReader) fetch(
	b *openBalance, row []byte, from meter.Period, count int, isWanted func(meter.Period) bool,
) (err error) {
	// If all allowances are in memory, there is nothing to read. That includes a group that the transaction
	// has forgotten, which must not get back the old keys that the database still shows.
	if len(b.Allowances) == b.Kept {
		return nil
	}
	if r.it == nil {
		if r.it, err = r.open(); err != nil {
			return err
		}
	}
	r.it.SetBounds(allowanceKey(row, from), prefixRange(kindAllowance, row[1:]).End)
	for ok := r.it.First(); ok && count > 0; ok = r.it.NextPrefix() {
		value, err := r.it.ValueAndErr()
		if err != nil {
			return readError(err)
		}
		a, err := meter.ParseAllowance(r.it.Key()[len(row):], value)
		if err != nil {
			return err
		}
		i, isFetched := slices.BinarySearchFunc(b.fetched, a.Period, fetchedAllowance.Compare)
		// The transaction may have changed or dropped this allowance, so the database's version is out of
		// date.
		if isFetched {
			continue
		}
		if count--; isWanted(a.Period) {
			b.Insert(a)
			b.fetched = slices.Insert(b.fetched, i, fetchedAllowance{a.Period, hashEntry(r.it.Key(), value)})
		}
	}
	return readError(r.it.Error())
}

// writeArchived adds the archived allowances of a row that are in memory to a Pebble batch. It returns what
// that adds to the hash of the meter's rows.
func (b *openBalance) writeArchived(batch *pebble.Batch, row []byte) (added uint64, err error) {
	archived, _ := b.Split()
	// Any fetched allowance may have changed, so its old hash goes, and the next loop adds the new one. One
	// that is missing from memory was dropped to make room for a grant.
	for _, f := range b.fetched {
		added -= f.hash
		if _, isKept := slices.BinarySearchFunc(archived, f.Period, meter.Allowance.Compare); !isKept {
			if err := batch.Delete(allowanceKey(row, f.Period), nil); err != nil {
				return 0, err
			}
		}
	}
	for i := range archived {
		key, value := allowanceKey(row, archived[i].Period), archived[i].AppendValue(nil)
		added += hashEntry(key, value)
		if err := batch.Set(key, value, nil); err != nil {
			return 0, err
		}
	}
	return added, nil
}
