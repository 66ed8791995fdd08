package store

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// maxRowRanges limits how many ranges of keys a read seeks. Beyond that, it reads fewer and larger ones.
const maxRowRanges = 1000

// RowVisitor receives a row of a meter. The group is only valid during the call.
type RowVisitor func(window int64, group eval.Group, row meter.Row) error

// HeldVisitor receives what is held in a row of a meter. The group is only valid during the call.
type HeldVisitor func(window int64, group eval.Group, held eval.Amount) error

// ReadRows calls visit with the selected rows of a meter, in no particular order. It returns the meter's
// state and the id of the last event, from the same commit as the rows. If the meter has been removed,
// the error is an [oncelog.ErrNotFound]. If the selection has expired windows, it's [ErrHorizonMoved]. If m is
// outdated, it's [ErrMeterChanged].
func (s *Store) ReadRows(
	ctx context.Context, m *meter.Meter, selection *eval.Selection, visit RowVisitor,
) (state meter.State, last uint64, err error) {
	return s.ReadRowsAndHolds(ctx, m, selection, visit, nil)
}

// ReadRowsAndHolds is like [Store.ReadRows]. Unless visitHeld is nil, it also receives the selected held
// sums, from the same commit. Holds contain no texts, so these are only the sums of groups that have a
// selected row, and of the selection's [eval.Selection.Named] group. If the selection regroups, that applies to
// the result's groups, and visitHeld receives each sum with any of the meter's groups that belongs to the same one.
func (s *Store) ReadRowsAndHolds(
	ctx context.Context, m *meter.Meter, selection *eval.Selection, visit RowVisitor, visitHeld HeldVisitor,
) (state meter.State, last uint64, err error) {
	return s.ReadRowsWithin(ctx, m, selection, visit, visitHeld, func(int) error { return nil })
}

// ReadRowsWithin is [Store.ReadRowsAndHolds] for a caller with a budget of memory. A selection that regroups
// keeps held sums in memory until the read ends, and calls reserve before it takes more. An error ends the read.
func (s *Store) ReadRowsWithin(
	ctx context.Context, m *meter.Meter, selection *eval.Selection, visit RowVisitor, visitHeld HeldVisitor,
	reserve func(bytes int) error,
) (state meter.State, last uint64, err error) {
	gen, err := s.retain()
	if err != nil {
		return state, 0, err
	}
	defer s.drop(gen)

	// One iterator sees one commit, even if its bounds change.
	_, err = view.Iterate(gen.db, layout.KeysOf(kindMeta), func(it *pebble.Iterator) (none struct{}, err error) {
		applied, err := readAppliedState(it)
		if err != nil {
			return none, err
		}
		counts, found, err := readCounts(it, m.Number)
		state, last = meter.State{Meter: m, Counts: counts}, applied.Unique
		if err != nil {
			return none, err
		}
		if !found {
			return none, fmt.Errorf("the meter %s: %w", m.Name, oncelog.ErrNotFound)
		}
		if err := checkUnchanged(it, &applied, m); err != nil {
			return none, err
		}
		if selection.ReachesBefore(counts.Retention.Oldest()) {
			return none, ErrHorizonMoved
		}
		if visitHeld != nil && applied.holds.Open() > 0 {
			var held *pebble.Iterator
			// A new iterator could see a later commit. An event that settled its hold in between would then
			// be in neither the total nor the held sum.
			if held, err = it.Clone(pebble.CloneOptions{IterOptions: layout.KeysOf(kindHeld)}); err != nil {
				return none, err
			}
			defer func() {
				closeErr := held.Close()
				err = cmp.Or(err, closeErr)
			}()
			readHeld, err := beginHeld(ctx, held, m.Number, selection, visitHeld, reserve)
			if err != nil {
				return none, err
			}
			visitRow := visit
			visit = func(window int64, group eval.Group, row meter.Row) error {
				if err := visitRow(window, group, row); err != nil {
					return err
				}
				return readHeld(it.Key()[1:], group)
			}
		}
		pattern := meter.PatternOf(selection.Texts)
		for _, keys := range selectedRanges(m.Number, selection) {
			it.SetBounds(keys.Start, keys.End)
			if err := visitRows(ctx, it, m, selection, pattern, visit); err != nil {
				return none, err
			}
		}
		return none, nil
	})
	return state, last, err
}

// RowCovers reports whether a row exists, and may contain the event at a position. Only a balance with statements knows
// its first event. Any other row may have been forgotten and created again since.
func (s *Store) RowCovers(m *meter.Meter, group eval.Group, window int64, id uint64) (bool, error) {
	gen, err := s.retain()
	if err != nil {
		return false, err
	}
	defer s.drop(gen)

	return view.Iterate(gen.db, layout.KeysOf(kindRow), func(it *pebble.Iterator) (bool, error) {
		value, err := valueIf(it.SeekPrefixGE(meter.AppendKey([]byte{kindRow}, m.Number, group, window)), it)
		if value == nil || !m.Statements {
			return value != nil, err
		}
		b := openBalance{isAccount: true}
		_, err = b.parse(value)
		return b.First <= id, err
	})
}

// beginHeld visits the held sums of the selection's named group. It returns a function that does the same for the
// group of the row with a key.
func beginHeld(
	ctx context.Context, it *pebble.Iterator, number uint32, selection *eval.Selection, visit HeldVisitor,
	reserve func(bytes int) error,
) (read func(key []byte, group eval.Group) error, err error) {
	reader := heldReader{it: it, meter: number, selection: selection, visit: visit}
	read = func(_ []byte, group eval.Group) error { return reader.read(group) }
	if kept, ok := selection.Regroups(); ok {
		holds := regroupedHolds{kept: kept, visit: visit, waiting: make(map[string][]heldSum)}
		if err := holds.load(ctx, it, number, selection, reserve); err != nil {
			return nil, err
		}
		read = holds.read
	}
	// A group can have holds before its first event, and then no row leads to it.
	if group, ok := selection.Named(); ok {
		return read, read(meter.AppendKey(nil, number, group, 0), group)
	}
	return read, nil
}

// CountRows counts the rows of the meter with a number, up to a limit. It also returns the
// [meter.Counts.RowsHash] of the same commit. A meter that has been removed has no rows.
func (s *Store) CountRows(ctx context.Context, number uint32, most uint64) (rows, hash uint64, err error) {
	gen, err := s.retain()
	if err != nil {
		return 0, 0, err
	}
	defer s.drop(gen)

	hash, err = view.Iterate(gen.db, layout.KeysOf(kindMeta), func(it *pebble.Iterator) (uint64, error) {
		counts, _, err := readCounts(it, number)
		if err != nil {
			return 0, err
		}
		keys := rowRange(meter.PrefixOf(number))
		it.SetBounds(keys.Start, keys.End)
		for ok := it.First(); ok && rows < most; ok = it.NextPrefix() {
			rows++
			if err := ctx.Err(); err != nil {
				return 0, err
			}
		}
		return counts.RowsHash, nil
	})
	return rows, hash, err
}

// ReadHeldKeys calls visit with the key of each row of a meter in which something is held, even if the row
// has no events. The key is only valid during the call.
func (s *Store) ReadHeldKeys(ctx context.Context, number uint32, visit func(row []byte)) error {
	gen, err := s.retain()
	if err != nil {
		return err
	}
	defer s.drop(gen)

	keys := prefixRange(kindHeld, meter.PrefixOf(number))
	bounds := &pebble.IterOptions{LowerBound: keys.Start, UpperBound: keys.End}
	_, err = view.Iterate(gen.db, bounds, func(it *pebble.Iterator) (none struct{}, err error) {
		for ok := it.First(); ok && ctx.Err() == nil; ok = it.NextPrefix() {
			visit(it.Key()[1:])
		}
		return none, context.Cause(ctx)
	})
	return err
}

// selectedRanges returns ranges of keys that contain all selected rows. If the selection has texts for
// the first fields, the ranges contain no rows of other groups.
func selectedRanges(number uint32, s *eval.Selection) (ranges []pebble.KeyRange) {
	fields, combinations := 0, 1
	for _, texts := range s.Texts {
		combinations *= len(texts)
		// A field without texts selects any text. A prefix can't skip it, so the later fields are left to the
		// pattern.
		if combinations == 0 || combinations > maxRowRanges {
			break
		}
		fields++
	}
	for _, prefix := range meter.Prefixes(number, s.Texts[:fields]) {
		keys := rowRange(prefix)
		if fields == len(s.Texts) { // the window comes next in the key
			// Without a last window, Last+1 would overflow, and the end of the prefix is already right.
			if s.Last < math.MaxInt64 {
				keys.End = meter.AppendWindow(rowRange(prefix).Start, s.Last+1)
			}
			keys.Start = meter.AppendWindow(keys.Start, s.First)
		}
		ranges = append(ranges, keys)
	}
	return ranges
}

// visitRows visits the selected rows within the iterator's bounds.
func visitRows(
	ctx context.Context, it *pebble.Iterator, m *meter.Meter, selection *eval.Selection, pattern meter.Pattern,
	visit RowVisitor,
) error {
	var balance *openBalance
	if m.IsBalance() {
		balance = &openBalance{isAccount: m.Statements}
	}
	var also *eval.Cells
	if m.HasAlso() {
		also = new(eval.Cells)
	}
	archive := archiveAt(it)
	defer archive.close()
	// A busy row has a version for each recent commit. NextPrefix jumps over them, where Next would step.
	for it.First(); skipToSelected(ctx, it, pattern, selection); it.NextPrefix() {
		value, err := it.ValueAndErr()
		if err != nil {
			return err
		}
		_, window, err := meter.ParseKey(it.Key()[1:])
		if err != nil {
			return err
		}
		if also != nil {
			also.Reset(m.Plan)
		}
		row, group, err := parseRow(value, balance, also)
		if err != nil {
			return err
		}
		row.Also = also
		switch {
		case !selection.Has(window, group):
			continue
		case selection.ListsAllowances():
			row.Balance = &balance.Balance
			err = archive.fetchAll(balance, it.Key())
		case m.IsBalance():
			row.Balance = &balance.Balance
			err = archive.fetchValid(balance, it.Key(), selection.At)
		}
		if err != nil {
			return err
		}
		if m.Statements {
			row.Account = &balance.Account
		}
		if selection.Usage && m.Statements {
			row.HasDroppedSpans, err = archive.fetchForUsage(balance, it.Key(), row.Total)
			if err != nil {
				return err
			}
		}
		if err := visit(window, group, row); err != nil {
			return err
		}
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	return it.Error()
}

// nearRows is how many rows of other windows a read steps over before it seeks, which costs more than a step.
const nearRows = 8

// skipToSelected is like skipToMatch, but also skips the windows that aren't selected. Otherwise, reading today's
// rows of all groups would take longer with each day of the meter's history.
func skipToSelected(ctx context.Context, it *pebble.Iterator, pattern meter.Pattern, s *eval.Selection) bool {
	for skipped := 1; skipToMatch(ctx, it, pattern); skipped++ {
		key := it.Key()
		_, window, err := meter.ParseKey(key[1:])
		if err != nil || s.First <= window && window <= s.Last { // the caller reports a corrupted key
			return true
		}
		if skipped%nearRows != 0 {
			it.NextPrefix()
			continue
		}
		group := bytes.Clone(key[:len(key)-8]) // a key ends with its window
		if window < s.First {
			it.SeekGE(meter.AppendWindow(group, s.First))
			continue
		}
		it.SeekGE(append(meter.AppendWindow(group, math.MaxInt64), 0)) // the next group
	}
	return false
}

// skipToMatch moves an iterator past the rows or held sums that don't match. It returns false at the end, or if
// ctx ends.
func skipToMatch(ctx context.Context, it *pebble.Iterator, pattern meter.Pattern) bool {
	for it.Valid() && ctx.Err() == nil {
		next := pattern.Skip(it.Key()[1:])
		if next == nil {
			return true
		}
		it.SeekGE(append([]byte{it.Key()[0]}, next...))
	}
	return false
}

// heldReader reads the held sums of one group after the other.
type heldReader struct {
	it        *pebble.Iterator
	meter     uint32
	selection *eval.Selection
	visit     HeldVisitor
	// first is the key at which the last group begins. A group's rows are adjacent, so comparing with
	// that key is enough to read each group once.
	first []byte
}

// read visits the selected held sums of a group, unless it has just done that.
func (r *heldReader) read(group eval.Group) error {
	first := meter.AppendKey([]byte{kindHeld}, r.meter, group, r.selection.First)
	if bytes.Equal(first, r.first) {
		return nil
	}
	r.first = first
	// The upper bound is exclusive, so it needs the extra zero byte to include the last window.
	r.it.SetBounds(first, append(meter.AppendKey([]byte{kindHeld}, r.meter, group, r.selection.Last), 0))
	for ok := r.it.First(); ok; ok = r.it.NextPrefix() {
		sum, err := heldSumAt(r.it)
		if err != nil {
			return err
		}
		if r.selection.Has(sum.window, group) {
			if err := r.visit(sum.window, group, sum.amount); err != nil {
				return err
			}
		}
	}
	return r.it.Error()
}
