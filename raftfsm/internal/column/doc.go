// Package column stores the timestamps and some fields of a range of events, so that a total can read them without
// parsing payloads. It loses nothing: a [Reader] returns each value byte for byte as a [Builder] got it. It doesn't
// know what the values mean, or which events are still live.
//
// Columns are local and derived, so this isn't a stored format: whoever changes it must raise [Version], and
// nodes then rebuild their files.
//
// # Codes
//
// Each event has a code in each column. The code's low bits select a word of the column's dictionary. A word is
// either a whole value, or the shape of a number, whose digits are the code's other bits:
//
//	value    word                       digits
//	missing  always word 0              0
//	"acme"   kind, "acme"               0
//	-12.50   kind + 128, minus, 2       1250
//	1e3      kind, "1e3"                0
//
// So amounts need no dictionary, and an odd value among them only costs one word. The column of timestamps has no
// words. Its codes count the units since the earliest timestamp, where a unit is 1 s, 1 ms, 1 µs or 1 ns.
//
// # Bytes
//
// The columns are the end of a file. All numbers are little endian.
//
//	for each column:
//	    where each word ends u32, the words, a checksum u32
//	    for each 512 events: their codes minus the least code, in as few bits as the greatest needs, a checksum u32
//	the summary, a header for each column, and a checksum u32
//
// A checksum depends on its place, and on a random number in the summary. So neither zeros nor the intact part of
// another file can pass.
package column

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
)

const (
	// Version is the version of the layout.
	Version = 1
	// MaxEvents is the length of the longest range.
	MaxEvents = 1 << 18
	// MaxDictionaryBytes limits a dictionary. A range whose values need more has no column for that field.
	MaxDictionaryBytes = 4 << 20
	// dictionaryBudget limits all dictionaries of a range together, and so the memory of a [Builder]. Beyond it, the
	// field with the largest dictionary has no column.
	dictionaryBudget = 16 << 20

	pageEvents    = 512
	checksumBytes = 4
)

// Value is what an event has in a field. Kind is below 128. A missing value has the kind 0, and no text.
type Value struct {
	Kind uint8
	Text []byte
}

var (
	errCorrupt = errors.New("a column is corrupted")
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// checksum returns the checksum of a part that begins at start.
func checksum(part []byte, start int, seed uint32) uint32 {
	return crc32.Update(seed, castagnoli, part) + uint32(start)
}

// isSealed reports whether a part that was read at start ends with its checksum.
func isSealed(part []byte, start int, seed uint32) bool {
	n := len(part) - checksumBytes
	return checksum(part[:n], start, seed) == binary.LittleEndian.Uint32(part[n:])
}
