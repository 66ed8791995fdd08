package eventfile

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/oncelog/oncelog"
)

// MayBeRow reports whether an event has an event_id like those of [Payloads.Rows]. That is a hash, so no field has it.
func MayBeRow(e *oncelog.Event) bool {
	_, err := hex.DecodeString(e.EventID)
	return err == nil && len(e.EventID) == len(rowHash{}.id()) && !bytes.Contains(e.Payload, []byte(e.EventID))
}

// CompareHeader doubts a header that differs from the fields of a row that is already stored. The header goes into each
// id, so the rows that both tables have would be stored again. With [Options.AsIs], the doubt is a warning.
//
// Call it only with [Payloads.Rows], after Next has returned events.
func (b *Batches) CompareHeader(stored *oncelog.Event) (warnings []string, err error) {
	var fields []string
	for name := range members(jsontext.Value(stored.Payload)) {
		fields = append(fields, string(name))
	}
	typed := slices.Concat(b.options.Payloads.Numbers, b.options.Payloads.Booleans)
	columns := slices.DeleteFunc(slices.Clone(b.input.(*csvReader).columns), func(column string) bool {
		// A payload leaves out the empty cells of such a column.
		isTyped := slices.ContainsFunc(typed, func(f Field) bool { return strings.EqualFold(f.path[0], column) })
		return column == "" || isTyped && !slices.Contains(fields, column)
	})
	if slices.Equal(columns, fields) {
		return nil, nil
	}
	found := findings{asIs: b.options.AsIs} // those of b belong to the goroutine that reads
	found.doubtAllRows("the header differs from that of the last row from %s, which has %.200s, so rows that "+
		"were already loaded would be stored again; restore the columns and their order, or give another kind of table "+
		"its own --source", stored.Source, strings.Join(fields, ", "))
	return found.warnings, found.finish()
}
