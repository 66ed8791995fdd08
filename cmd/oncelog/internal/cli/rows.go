package cli

import (
	"time"
	"unicode/utf8"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Rows writes any number of rows in limited memory: as lines of JSON, or as tables of up to
// maxRows.
type Rows struct {
	*console.Console
	JSON   bool
	header []any
	table  *console.Table
	// count is the number of rows in table.
	count int
	// line is the buffer for a line of JSON.
	line []byte
}

const maxRows = 1000

// NewRows returns rows in a format of --output. The caller must flush them.
func NewRows(c *console.Console, output string, header ...any) *Rows {
	return &Rows{Console: c, JSON: output == OutputJSON, header: header}
}

// AddJSON writes a line of JSON. line appends it to its argument.
func (r *Rows) AddJSON(line func([]byte) []byte) error {
	r.line = append(line(r.line[:0]), '\n')
	_, err := r.Out.Write(r.line)
	return err
}

// AddRow adds a row to the current table.
func (r *Rows) AddRow(cells ...any) {
	if r.table == nil {
		r.table = r.NewTable(r.header...)
	}
	r.table.AppendRow(cells)
	r.count++
	if r.count == maxRows {
		r.Flush()
	}
}

// Flush writes the current table.
func (r *Rows) Flush() {
	if r.table != nil {
		r.table.Render()
		r.table = nil
		r.count = 0
	}
}

// AddReceipt adds the outcome of publishing an event.
func (r *Rows) AddReceipt(receipt *oncelog.Receipt) error {
	if r.JSON {
		return r.AddJSON(func(dst []byte) []byte { return wire.AppendReceipt(dst, receipt) })
	}
	status := receipt.Status.String()
	if receipt.Conflict {
		status += ", another payload"
	}
	if receipt.Erased {
		status += ", erased"
	}
	var id any = receipt.ID
	if receipt.Status == oncelog.Refused {
		id = "-"
	}
	if !receipt.Balances.IsZero() { // here, a total would pass for the balance
		status += ", balance " + receipt.Balances.String()
	} else if !receipt.Totals.IsZero() {
		status += ", " + receipt.Totals.String()
	}
	r.AddRow(id, status, receipt.Topic, receipt.EventID)
	return nil
}

// AddRecord adds an event to rows from [NewRecordRows].
func (r *Rows) AddRecord(record *oncelog.Record) error {
	if r.JSON {
		return r.AddJSON(func(dst []byte) []byte { return wire.AppendRecord(dst, record) })
	}
	cells := []any{record.ID, record.Topic, record.EventID, Shorten(record.Payload)}
	if len(r.header) > len(cells) {
		cells = append(cells, TimeText(record.Timestamp), record.Source)
	}
	r.AddRow(cells...)
	return nil
}

// NewRecordRows returns rows for events. On a narrow terminal, they have two columns less.
func NewRecordRows(c *console.Console, output string) *Rows {
	header := []any{"id", "topic", "event_id", "payload"}
	if !IsNarrow(c) {
		header = append(header, "timestamp", "source")
	}
	return NewRows(c, output, header...)
}

// IsNarrow reports whether the terminal has no room for all columns of an event.
func IsNarrow(c *console.Console) bool {
	const wide = 120
	return c.Width > 0 && c.Width < wide
}

// TimeText returns a time in UTC, in the format of RFC 3339.
func TimeText(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// Shorten returns a payload or a reason in a form that fits into a table.
func Shorten(text []byte) string {
	const most = 60
	line := console.OneLine(string(text[:min(len(text), utf8.UTFMax*most)]))
	count, end := 0, 0
	for i := range line {
		count++
		if count == most {
			end = i
		}
		if count > most {
			return line[:end] + "…"
		}
	}
	return line
}
