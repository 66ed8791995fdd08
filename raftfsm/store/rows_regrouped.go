package store

import (
	"context"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// heldSumBytes is the most memory that a heldSum needs, with its share of the map.
const heldSumBytes = 256

type heldSum struct {
	window int64
	amount eval.Amount
}

// regroupedHolds has the held sums for a read that adds up groups.
//
// A customer's sum must include the holds of a user who has no row yet, so the rows can't lead to the holds as
// they do for a [heldReader]. Instead, the holds are read first, and wait for a row that has the customer's text.
type regroupedHolds struct {
	// kept has the fields that remain, see [eval.Selection.Regroups].
	kept  []int
	visit HeldVisitor
	// waiting has the sums that haven't been visited, by the hashes of the kept fields.
	waiting map[string][]heldSum
	// hashes is a buffer for a key of waiting.
	hashes []byte
}

// load reads the selected held sums. It calls reserve before it takes more memory.
func (h *regroupedHolds) load(
	ctx context.Context, it *pebble.Iterator, number uint32, selection *eval.Selection, reserve func(bytes int) error,
) error {
	keys, pattern := prefixRange(kindHeld, meter.PrefixOf(number)), meter.PatternOf(selection.Texts)
	it.SetBounds(keys.Start, keys.End)
	for it.First(); skipToMatch(ctx, it, pattern); it.NextPrefix() {
		sum, err := heldSumAt(it)
		if err != nil {
			return err
		}
		if !selection.HasWindow(sum.window) {
			continue
		}
		if err := h.add(it.Key()[1:], sum, reserve); err != nil {
			return err
		}
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	return it.Error()
}

func (h *regroupedHolds) add(key []byte, sum heldSum, reserve func(bytes int) error) error {
	hashes := h.hashesOf(key)
	sums := h.waiting[string(hashes)]
	// Nearly all holds are in the current window, so most groups need only one sum.
	if last := len(sums) - 1; last >= 0 && sums[last].window == sum.window {
		sums[last].amount = sums[last].amount.Plus(sum.amount)
		return nil
	}
	if err := reserve(heldSumBytes); err != nil {
		return err
	}
	h.waiting[string(hashes)] = append(sums, sum)
	return nil
}

// read visits the sums that belong to the same result group as the row with this key, unless it has done that before.
func (h *regroupedHolds) read(key []byte, group eval.Group) error {
	hashes := h.hashesOf(key)
	sums := h.waiting[string(hashes)]
	delete(h.waiting, string(hashes))
	for _, sum := range sums {
		if err := h.visit(sum.window, group, sum.amount); err != nil {
			return err
		}
	}
	return nil
}

// hashesOf returns the hashes of the kept fields in a row's key. They are valid until the next call.
func (h *regroupedHolds) hashesOf(key []byte) []byte {
	all := meter.Prefix(key).Hashes()
	h.hashes = h.hashes[:0]
	for _, field := range h.kept {
		// A damaged key may be too short, and then matches no row.
		start := min(field*meter.HashBytes, len(all))
		h.hashes = append(h.hashes, all[start:min(start+meter.HashBytes, len(all))]...)
	}
	return h.hashes
}

// heldSumAt decodes the held sum at an iterator's position.
func heldSumAt(it *pebble.Iterator) (heldSum, error) {
	_, window, err := meter.ParseKey(it.Key()[1:])
	if err != nil {
		return heldSum{}, err
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return heldSum{}, err
	}
	amount, ok := eval.ParseSum(value)
	if !ok {
		return heldSum{}, errHolds
	}
	return heldSum{window, amount}, nil
}
