package main

import (
	"time"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// rows writes any number of rows in limited memory: as lines of JSON, or as tables of up to
// maxRows.
type rows struct {
	*console.Console
	json   bool
	header []any
	table  table.Writer
	// line is the buffer for a line of JSON.
	line []byte
}

const maxRows = 1000

func newRows(c *console.Console, output string, header ...any) *rows {
	return &rows{Console: c, json: output == outputJSON, header: header}
}

// addJSON writes a line of JSON. line appends it to its argument.
func (r *rows) addJSON(line func([]byte) []byte) error {
	r.line = append(line(r.line[:0]), '\n')
	_, err := r.Out.Write(r.line)
	return err
}

// addRow adds a row to the current table.
func (r *rows) addRow(cells ...any) {
	if r.table == nil {
		r.table = r.NewTable(r.header...)
	}
	r.table.AppendRow(cells)
	if r.table.Length() == maxRows {
		r.flush()
	}
}

// flush writes the current table.
func (r *rows) flush() {
	if r.table != nil {
		r.table.Render()
		r.table = nil
	}
}

func (r *rows) receipt(receipt *oncelog.Receipt) error {
	if r.json {
		return r.addJSON(func(dst []byte) []byte { return wire.AppendReceipt(dst, receipt) })
	}
	status := receipt.Status.String()
	if receipt.Conflict {
		status += ", another payload"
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
	r.addRow(id, status, receipt.Topic, receipt.EventID)
	return nil
}

func (r *rows) record(record *oncelog.Record) error {
	if r.json {
		return r.addJSON(func(dst []byte) []byte { return wire.AppendRecord(dst, record) })
	}
	cells := []any{record.ID, record.Topic, record.EventID, shorten(record.Payload)}
	if len(r.header) > len(cells) {
		cells = append(cells, timeText(record.Timestamp), record.Source)
	}
	r.addRow(cells...)
	return nil
}

// newRecordRows returns rows for events. On a narrow terminal, they have two columns less.
func newRecordRows(c *console.Console, output string) *rows {
	header := []any{"id", "topic", "event_id", "payload"}
	if !isNarrow(c) {
		header = append(header, "timestamp", "source")
	}
	return newRows(c, output, header...)
}

func isNarrow(c *console.Console) bool {
	const wide = 120
	return c.Width > 0 && c.Width < wide
}

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// shorten returns a payload or a reason in a form that fits into a table.
func shorten(text []byte) string {
	const most = 60
	runes := []rune(console.OneLine(string(text[:min(len(text), 4*most)])))
	if len(runes) <= most {
		return string(runes)
	}
	return string(runes[:most-1]) + "…"
}
