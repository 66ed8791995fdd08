package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// sortedRow is a row with the start of its key, so that sorting needn't fetch keys from all over the
// memory.
type sortedRow struct {
	// lead has the meter's number in its upper half. The lower half is the start of a hash, if the meter
	// has groups.
	lead uint64
	*openRow
}

// presortedRows is the smallest number of rows for which a radix sort pays off.
const presortedRows = 128

// sorted returns the rows from the first one on in the order of their keys. The result is valid until
// the next call.
func (o *openRows) sorted(first int) []sortedRow {
	o.order = o.order[:0]
	for _, row := range o.all[first:] {
		o.order = append(o.order, sortedRow{binary.BigEndian.Uint64(row.key[1:]), row})
	}
	// Comparing hashes is slow, because the CPU can't predict the results. A radix sort by three bytes of the
	// hash and the last byte of the meter's number usually leaves SortFunc nothing to do but check the order.
	if len(o.order) >= presortedRows {
		o.spare = slices.Grow(o.spare[:0], len(o.order))[:len(o.order)]
		sortByByte(o.spare, o.order, 8)
		sortByByte(o.order, o.spare, 16)
		sortByByte(o.spare, o.order, 24)
		sortByByte(o.order, o.spare, 32)
	}
	slices.SortFunc(o.order, func(a, b sortedRow) int {
		if a.lead != b.lead {
			return cmp.Compare(a.lead, b.lead)
		}
		return bytes.Compare(a.key, b.key)
	})
	return o.order
}

// sortByByte copies rows to dst, sorted by one byte of their leads. Rows with the same byte keep their order.
func sortByByte(dst, rows []sortedRow, shift uint) {
	var counts, next [256]int
	for _, row := range rows {
		counts[byte(row.lead>>shift)]++
	}
	for b := 1; b < len(next); b++ {
		next[b] = next[b-1] + counts[b-1]
	}
	for _, row := range rows {
		b := byte(row.lead >> shift)
		dst[next[b]] = row
		next[b]++
	}
}
