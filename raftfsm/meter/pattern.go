package meter

import (
	"bytes"
	"slices"

	"github.com/oncelog/oncelog"
)

// Pattern selects rows by their keys. It has the sorted hashes of the wanted texts for each field. A field
// without hashes may have any text.
type Pattern [][][]byte

// PatternOf returns the pattern for the texts of a selection.
func PatternOf(texts [][]string) Pattern {
	p := make(Pattern, len(texts))
	for field, wanted := range texts {
		for _, text := range wanted {
			p[field] = append(p[field], appendHash(nil, []byte(text)))
		}
		slices.SortFunc(p[field], bytes.Compare)
	}
	return p
}

// afterAllRows sorts after the rest of any row's key, because it's longer.
var afterAllRows = bytes.Repeat([]byte{0xff}, oncelog.MaxMeterFields*HashBytes+windowBytes+1)

// Skip returns nil if a row's key matches. Otherwise, it returns a later key, before which no other row
// matches either. This allows a skip scan: with the fields model and customer, finding one customer's rows
// takes two seeks per model, however many customers there are.
func (p Pattern) Skip(key []byte) []byte {
	for field, wanted := range p {
		start := numberBytes + field*HashBytes
		if len(wanted) == 0 || len(key) < start+HashBytes { // the caller reports a damaged key
			continue
		}
		switch next, matches := slices.BinarySearchFunc(wanted, key[start:start+HashBytes], bytes.Compare); {
		case matches:
		case next < len(wanted):
			return slices.Concat(key[:start], wanted[next])
		default:
			return slices.Concat(key[:start], afterAllRows)
		}
	}
	return nil
}
