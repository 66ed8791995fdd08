package store

import (
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// allowanceKey returns the key of an archived allowance, given the key of its group's row.
func allowanceKey(row []byte, p meter.Period) []byte {
	return p.AppendKey(keyNextTo(row, kindAllowance))
}

// fetchValid adds the archived allowances that are valid at a time to the balance of a row.
func (r *archiveReader) fetchValid(b *openBalance, row []byte, at time.Time) error {
	// All archived allowances have expired by Horizon, so only late usage has to read any.
	if !at.Before(b.Horizon) {
		return nil
	}
	// The keys are sorted by expiry, so this skips the allowances that expired earlier.
	return r.fetch(b, row, meter.Period{Expires: at}, oncelog.MaxAllowances, func(p meter.Period) bool {
		return p.Contains(at)
	})
}

// fetchUnexpired adds the archived allowances that expire after a time.
func (r *archiveReader) fetchUnexpired(b *openBalance, row []byte, at time.Time) error {
	if !at.Before(b.Horizon) {
		return nil
	}
	return r.fetch(b, row, meter.Period{Expires: at}, oncelog.MaxAllowances, anyPeriod)
}

// fetchForGrant adds what [meter.Balance.Grant] and [meter.Account.AddGrant] need.
func (r *archiveReader) fetchForGrant(b *openBalance, row []byte, g *meter.Grant) error {
	if g.IsCredit() {
		return nil
	}
	for _, edge := range [...]time.Time{g.Starts, g.Expires} {
		if err := r.fetchSpansAt(b, row, edge); err != nil {
			return err
		}
	}
	// A grant adds to the allowance with the same period. Without fetching it, Grant would create it again.
	if b.IsArchived(g.Period) {
		err := r.fetch(b, row, g.Period, 1, func(p meter.Period) bool { return p.Compare(g.Period) == 0 })
		if err != nil {
			return err
		}
	}
	// A full group makes room by dropping the allowance that expires first, which may be archived.
	if b.Kept == oncelog.MaxAllowances {
		return r.fetch(b, row, meter.Period{}, 1, anyPeriod)
	}
	return nil
}

func (r *archiveReader) fetchAll(b *openBalance, row []byte) error {
	return r.fetch(b, row, meter.Period{}, oncelog.MaxAllowances, anyPeriod)
}

func anyPeriod(meter.Period) bool { return true }

// fetch looks at up to count allowances that weren't fetched yet, from a period on, and adds the wanted ones.
func (r *archiveReader) fetch(
	b *openBalance, row []byte, from meter.Period, count int, isWanted func(meter.Period) bool,
) error {
	// If all allowances are in memory, there is nothing to read. That includes a group that the transaction
	// has forgotten, which must not get back the old keys that the database still shows.
	if len(b.Allowances) == b.Kept {
		return nil
	}
	return r.scan(allowanceKey(row, from), &b.fetched, count, isWanted, func(period, value []byte) error {
		a, err := meter.ParseAllowance(period, value)
		if err != nil {
			return err
		}
		b.Insert(a)
		return nil
	})
}

// writeAllowances adds the archived allowances of a row that are in memory to a Pebble batch. It returns what
// that adds to the hash of the meter's rows.
func (b *openBalance) writeAllowances(batch *pebble.Batch, row []byte) (added uint64, err error) {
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
