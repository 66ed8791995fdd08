package eval

import (
	"cmp"
	"math/bits"
	"slices"
)

const (
	// fewRows is the most rows for which comparing is quicker than a radix sort.
	fewRows = 12
	// examinedBytes is how far leadPlaces looks for bytes that all groups share.
	examinedBytes = 128
)

// sort sorts rows by their windows and groups. It's a radix sort in place: it divides the rows by the first 8 bits in
// which their windows or leads differ, and then each part likewise.
func (t *table) sort(rows []sortedRow) {
	d, differ := firstDigit(rows)
	if len(rows) <= fewRows || !differ {
		slices.SortFunc(rows, t.compareRows)
		return
	}
	var start uint32
	for _, end := range d.divide(rows) {
		if end-start > 1 {
			t.sort(rows[start:end])
		}
		start = end
	}
}

func (t *table) compareRows(a, b sortedRow) int {
	if a.window != b.window {
		return cmp.Compare(a.window, b.window)
	}
	return t.compareGroups(a, b)
}

// digit is 8 bits of a row's window or lead.
type digit struct {
	isInWindow bool
	shift      uint8
}

// firstDigit returns the first digit where some rows differ. differ is false if there is none.
func firstDigit(rows []sortedRow) (d digit, differ bool) {
	var windows, leads uint64
	for _, row := range rows {
		windows |= row.window ^ rows[0].window
		leads |= row.lead ^ rows[0].lead
	}
	differences := cmp.Or(windows, leads)
	return digit{isInWindow: windows != 0, shift: uint8(max(bits.Len64(differences)-8, 0))}, differences != 0
}

func (d digit) of(row *sortedRow) uint8 {
	if d.isInWindow {
		return uint8(row.window >> (d.shift & 63))
	}
	return uint8(row.lead >> (d.shift & 63))
}

// divide sorts rows by the digit, and returns where the part with each value ends.
func (d digit) divide(rows []sortedRow) (ends [256]uint32) {
	for i := range rows {
		ends[d.of(&rows[i])]++
	}
	// Each part is complete up to its element of next.
	var next [256]uint32
	for part := 1; part < len(ends); part++ {
		next[part] = ends[part-1]
		ends[part] += next[part]
	}
	for part, end := range &ends {
		// Each swap puts one row into its part. The row that it gets in return waits for the next round, so that a
		// swap doesn't depend on the previous one.
		for next[part] < end {
			for i := next[part]; i < end; i++ {
				to := &next[d.of(&rows[i])]
				rows[i], rows[*to] = rows[*to], rows[i]
				*to++
			}
		}
	}
	return ends
}

// leadPlaces lists the bytes of a group that make up its [sortedRow.lead].
type leadPlaces [8]int

// leadPlaces returns the first places at which the groups don't all have the same byte. For cus_000123 and model-4,
// that may be the last four digits and the model's number, so that no two groups have the same lead.
func (t *table) leadPlaces() (places leadPlaces) {
	differences := t.differences()
	for i, n := 0, 0; n < len(places); i++ {
		if i >= len(differences) || differences[i] != 0 {
			places[n] = i
			n++
		}
	}
	return places
}

// differences returns the bits where the first bytes of the groups differ. It's no longer than any group.
func (t *table) differences() []byte {
	if t.rows.len == 0 {
		return nil
	}
	first := t.groupOf(0)
	differences := make([]byte, min(len(first), examinedBytes))
	for row := 1; row < t.rows.len; row++ {
		group := t.groupOf(row)
		differences = differences[:min(len(differences), len(group))]
		for i := range differences {
			differences[i] |= group[i] ^ first[i]
		}
	}
	return differences
}

// leadOf is [Group.Lead] for the bytes at these places.
func (places *leadPlaces) leadOf(group []byte) (lead uint64) {
	for _, i := range places {
		lead <<= 8
		if i < len(group) {
			lead |= uint64(sortable(group[i]))
		}
	}
	return lead
}
