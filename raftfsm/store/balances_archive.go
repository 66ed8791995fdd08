package store

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// openBalance is a group's balance, with the archived allowances and spans that were needed so far. Fetching all of
// them would make a batch take memory and time in proportion to its customers' history.
type openBalance struct {
	// Account only has its StoredBalance unless isAccount is set, which is [meter.Meter.Statements].
	meter.Account
	isAccount bool
	// fetched and fetchedSpans have the archived allowances and spans that were read from the database, even if
	// they are dropped now.
	fetched, fetchedSpans []fetchedEntry
	// closed has the months that the transaction has closed.
	closed []meter.Figures
}

type fetchedEntry struct {
	meter.Period
	// hash is the hash of the entry in the database.
	hash uint64
}

// reset empties the balance, and keeps its memory.
func (b *openBalance) reset() {
	allowances, spans := b.Allowances[:0], b.Spans[:0]
	b.Account = meter.Account{}
	b.Allowances, b.Spans = allowances, spans
	b.fetched = b.fetched[:0]
	b.fetchedSpans = b.fetchedSpans[:0]
	b.closed = b.closed[:0]
}

// parse sets the balance from a row's value, and returns the part that every meter's rows have.
func (b *openBalance) parse(value []byte) (rest []byte, err error) {
	b.fetched = b.fetched[:0]
	b.fetchedSpans = b.fetchedSpans[:0]
	if b.isAccount {
		return b.ParseValue(value)
	}
	return b.StoredBalance.ParseValue(value)
}

// appendValue appends what parse decodes.
func (b *openBalance) appendValue(dst []byte) []byte {
	if b.isAccount {
		return b.AppendValue(dst)
	}
	return b.StoredBalance.AppendValue(dst)
}

// writeArchived adds the parts of the balance that have keys of their own to a Pebble batch. It returns what that
// adds to the hash of the meter's rows.
func (b *openBalance) writeArchived(batch *pebble.Batch, row []byte) (added uint64, err error) {
	allowances, err := b.writeAllowances(batch, row)
	if err != nil {
		return 0, err
	}
	spans, err := b.writeSpans(batch, row)
	if err != nil {
		return 0, err
	}
	months, err := b.writeMonths(batch, row)
	return allowances + spans + months, err
}

// keyNextTo returns a row's key with another kind, and with room for a period.
func keyNextTo(row []byte, kind byte) []byte {
	key := append(make([]byte, 0, len(row)+meter.PeriodBytes), kind)
	return append(key, row[1:]...)
}

// archiveReader fetches archived allowances and spans. Its owner must call close.
type archiveReader struct {
	// open returns an iterator that sees the same commit as the rows. It's called when one is first needed.
	open func() (*pebble.Iterator, error)
	it   *pebble.Iterator
}

// archiveAt returns a reader for the commit that an iterator sees.
func archiveAt(it *pebble.Iterator) archiveReader {
	return archiveReader{open: func() (*pebble.Iterator, error) { return it.Clone(pebble.CloneOptions{}) }}
}

func (r *archiveReader) close() {
	if r.it != nil {
		_ = r.it.Close() // scan has reported its errors
		r.it = nil
	}
}

// bound limits the iterator to a range of keys.
func (r *archiveReader) bound(start, end []byte) error {
	if r.it == nil {
		it, err := r.open()
		if err != nil {
			return err
		}
		r.it = it
	}
	r.it.SetBounds(start, end)
	return nil
}

// scan looks at up to count entries of a row that weren't fetched yet, from the key of an allowance or a span on.
// It passes the wanted ones to insert, and adds them to fetched.
func (r *archiveReader) scan(
	from []byte, fetched *[]fetchedEntry, count int, isWanted func(meter.Period) bool,
	insert func(period, value []byte) error,
) error {
	rowLength := len(from) - meter.PeriodBytes
	if err := r.bound(from, prefixRange(from[0], from[1:rowLength]).End); err != nil {
		return err
	}
	for ok := r.it.First(); ok && count > 0; ok = r.it.NextPrefix() {
		key := r.it.Key()
		period, err := meter.ParsePeriod(key[rowLength:])
		if err != nil {
			return err
		}
		i, isFetched := slices.BinarySearchFunc(*fetched, period, fetchedEntry.Compare)
		// The transaction may have changed or dropped this entry, so the database's version is out of date.
		if isFetched {
			continue
		}
		count--
		if !isWanted(period) {
			continue
		}
		value, err := r.it.ValueAndErr()
		if err != nil {
			return view.ReadError(err)
		}
		if err := insert(key[rowLength:], value); err != nil {
			return err
		}
		*fetched = slices.Insert(*fetched, i, fetchedEntry{period, hashEntry(key, value)})
	}
	return view.ReadError(r.it.Error())
}
