package eventfile

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
)

// rowChain gives ids to the rows of a table that has none. As in a log file, a row's id depends on all rows before it.
// So equal rows get different ids, and a table that has grown keeps the ids of its earlier rows.
//
//	hash     = SHA-256(seed)
//	hash     = SHA-256(hash, cell, cell, ...)    for the header, and then for each row
//	cell     = its length in bytes as a big-endian u32, and its text in UTF-8
//	event_id = the first 16 bytes of the row's hash, in hexadecimal
//
// A cell's text has no quotes, no white space around it, and LF for each line break. Columns without a name are left
// out. So the ids don't depend on how the table was saved, or on flags such as --trim and --numbers.
//
// With [Payloads.AnyOrder], each row continues the chain of the equal rows before it instead, or else starts
// from the header's hash. So its id only depends on its cells, and on how often they have occurred.
//
// Invariant: the id of a row never changes. Otherwise, an upgrade would store tables again.
type rowChain struct {
	hash rowHash
	// equal is only set with AnyOrder. It maps the hash of each distinct row to its last repetition.
	equal map[rowHash]repetition
}

// repetition is a row among equal ones. part is the number of repeated headers before it.
type repetition struct {
	hash rowHash
	part uint32
}

type rowHash [sha256.Size]byte

func newRowChain(p *Payloads, columns []string) *rowChain {
	seed := rowHash(sha256.Sum256([]byte(p.Seed)))
	c := &rowChain{hash: seed.extend(columns, columns)}
	if p.AnyOrder {
		c.equal = make(map[rowHash]repetition)
	}
	return c
}

// next returns the id of the next row. With AnyOrder, it also reports whether the row repeats one from an earlier part.
func (c *rowChain) next(r row) (id string, overlaps bool) {
	hash := c.hash.extend(r.columns, r.fields)
	if c.equal == nil {
		c.hash = hash
		return hash.id(), false
	}
	first := hash
	previous, isRepeated := c.equal[first]
	if isRepeated {
		hash = previous.hash.extend(r.columns, r.fields)
	}
	c.equal[first] = repetition{hash, r.part}
	return hash.id(), isRepeated && previous.part != r.part
}

func (h rowHash) extend(columns, cells []string) rowHash {
	data := h[:]
	for i, cell := range cells {
		if columns[i] != "" {
			cell = strings.TrimSpace(withPlainBreaks(cell))
			data = binary.BigEndian.AppendUint32(data, uint32(len(cell)))
			data = append(data, cell...)
		}
	}
	return sha256.Sum256(data)
}

func (h rowHash) id() string { return hex.EncodeToString(h[:16]) }

// withPlainBreaks undoes a conversion of a file's line endings, which also changes those within quotes.
var withPlainBreaks = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace

// checkUnaidedHeader rejects a first line that is probably not the header. If no flag names a column, any line would
// pass for one.
func checkUnaidedHeader(columns []string) error {
	named := slices.DeleteFunc(slices.Clone(columns), func(name string) bool { return name == "" })
	if len(named) < 2 {
		return errors.New("there is only one column, so this may be a title; remove the lines above the header, " +
			"or publish a plain list with --lines and --source")
	}
	const confirm = "name a column in --numbers or --timestamp-from"
	for _, name := range named {
		// "Price, EUR;customer" and "1,50;acme" also split evenly at their commas.
		if strings.ContainsAny(name, ";\t|") {
			return fmt.Errorf("%.40q could be one column or several; rename the columns, or %s", name, confirm)
		}
		date, isDate := parseLocalDate(name)
		isDate = isDate && !date.isClear // A table with a column for each month has headings such as Jan 31 2026.
		if _, err := oncelog.ParseTimestamp(name); err == nil || isDate || isPlainNumber(name) {
			return fmt.Errorf("%.40q looks like a value, not like a column's name; add a header, or %s", name, confirm)
		}
	}
	return nil
}

func isPlainNumber(text string) bool {
	return strings.Trim(text, "0123456789.,+-") == "" && strings.ContainsAny(text, "0123456789")
}
