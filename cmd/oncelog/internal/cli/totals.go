package cli

import (
	"bufio"
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// TotalsTable shows the rows of an aggregation. The usual table won't do: it cuts off what doesn't
// fit the terminal, which would be the totals, and it needs gigabytes for a million rows.
type TotalsTable struct {
	Columns []TotalsColumn
	Rows    []oncelog.Row
}

// TotalsColumn is a column of a [TotalsTable].
type TotalsColumn struct {
	Name string
	Cell func(*oncelog.Row) string
	// Numeric columns are aligned to the right. Only texts from events can be shortened.
	Numeric, Shortens bool
	width             int
}

const (
	columnGap = "  "
	// shortestText is the width below which a text isn't shortened.
	shortestText = 20
)

func newTotalsTable(a *oncelog.Aggregation, rows []oncelog.Row) *TotalsTable {
	t := &TotalsTable{Rows: rows}
	if a.Window != "" {
		name, layout := windowForm(a, rows)
		t.Add(TotalsColumn{Name: name, Cell: func(r *oncelog.Row) string { return r.Window.Format(layout) }})
	}
	for i, field := range a.By {
		cell := func(r *oncelog.Row) string { return ValueText(r.By[i]) }
		t.Add(TotalsColumn{Name: field, Shortens: true, Cell: cell})
	}
	count := func(r *oncelog.Row) string { return console.Number(r.Count).String() }
	t.Add(TotalsColumn{Name: "count", Numeric: true, Cell: count})
	for i, f := range a.Functions {
		if f.Kind == oncelog.Last {
			cell := func(r *oncelog.Row) string { return ValueText(r.Values[i]) }
			t.Add(TotalsColumn{Name: f.String(), Shortens: true, Cell: cell})
		} else {
			cell := func(r *oncelog.Row) string { return DecimalText(r.Values[i]) }
			t.Add(TotalsColumn{Name: f.String(), Numeric: true, Cell: cell})
		}
	}
	return t
}

// Add adds a column that is as wide as its longest cell.
func (t *TotalsTable) Add(c TotalsColumn) {
	c.Name = console.OneLine(c.Name)
	c.width = text.StringWidth(c.Name)
	for i := range t.Rows {
		c.width = max(c.width, text.StringWidth(c.Cell(&t.Rows[i])))
	}
	t.Columns = append(t.Columns, c)
}

// windowForm returns the name of the column of windows, and the shortest layout that tells them apart.
func windowForm(a *oncelog.Aggregation, rows []oncelog.Row) (name, layout string) {
	name = oncelog.WindowName(a.Window)
	switch name {
	case "year":
		return name, "2006"
	case "month":
		return name, "2006-01"
	case "week", "day":
		return name, time.DateOnly
	}
	if length, _ := query.ParseDuration(a.Window); length >= 24*time.Hour {
		return "window", time.DateOnly
	}
	if a.Window != "hour" && a.Window != "minute" {
		name = "window"
	}
	layout = "2006-01-02 15:04"
	hasSeconds := func(r oncelog.Row) bool { return r.Window.Second() != 0 || r.Window.Nanosecond() != 0 }
	if slices.ContainsFunc(rows, hasSeconds) {
		layout += ":05.999999999"
	}
	if a.Zone != "" {
		layout += " -07:00" // an hour occurs twice in autumn
	}
	return name, layout
}

// ValueText returns a value from an event. It quotes the texts that would look like no value.
func ValueText(v oncelog.Value) string {
	if !v.Null && (strings.TrimSpace(v.Text) == "" || v.Text == "null") {
		return `"` + console.OneLine(v.Text) + `"`
	}
	return console.OneLine(v.String())
}

// DecimalText returns a number with commas between groups of three digits before the point.
func DecimalText(v oncelog.Value) string {
	number := v.String()
	if v.Null {
		return number
	}
	whole, _, _ := strings.Cut(number, ".")
	sign := len(whole) - len(strings.TrimPrefix(whole, "-"))
	for i := len(whole) - 3; i > sign; i -= 3 {
		number = number[:i] + "," + number[i:]
	}
	return number
}

// Write writes the table in lines of up to width characters, or of any length with 0. If shortening
// the texts isn't enough, each value gets a line of its own. The caller checks out for errors.
func (t *TotalsTable) Write(out *bufio.Writer, width int) {
	if len(t.Rows) == 0 {
		return
	}
	if width != 0 {
		fits := t.ShrinkTo(width)
		if !fits {
			t.writeRecords(out)
			return
		}
	}
	t.writeLine(out, func(c *TotalsColumn) string { return c.Name })
	for i := range t.Rows {
		t.writeLine(out, func(c *TotalsColumn) string { return c.Cell(&t.Rows[i]) })
	}
}

// WriteParagraph writes an empty line and the table, unless it has no rows.
func (t *TotalsTable) WriteParagraph(out *bufio.Writer, width int) {
	if len(t.Rows) > 0 {
		_ = out.WriteByte('\n')
		t.Write(out, width)
	}
}

// ShrinkTo narrows the widest columns of texts until the table fits, and reports whether it does.
func (t *TotalsTable) ShrinkTo(width int) bool {
	excess := -len(columnGap) - width
	for i := range t.Columns {
		if c := &t.Columns[i]; c.Shortens {
			c.width = min(c.width, width)
		}
		excess += t.Columns[i].width + len(columnGap)
	}
	for ; excess > 0; excess-- {
		var widest *TotalsColumn
		for i := range t.Columns {
			if c := &t.Columns[i]; c.Shortens && c.width > shortestText && (widest == nil || c.width > widest.width) {
				widest = c
			}
		}
		if widest == nil {
			return false
		}
		widest.width--
	}
	return true
}

func (t *TotalsTable) writeLine(out *bufio.Writer, cellOf func(*TotalsColumn) string) {
	cells := make([]string, len(t.Columns))
	for i := range t.Columns {
		c := &t.Columns[i]
		cell := cellOf(c)
		if text.StringWidth(cell) > c.width {
			cell = shortenTo(cell, c.width)
		}
		padding := strings.Repeat(" ", c.width-text.StringWidth(cell))
		cells[i] = cell + padding
		if c.Numeric {
			cells[i] = padding + cell
		}
	}
	_, _ = out.WriteString(strings.TrimRight(strings.Join(cells, columnGap), " ") + "\n")
}

// shortenTo cuts a text so that it takes up to width columns, including an ellipsis. Some characters
// take two columns.
func shortenTo(cell string, width int) string {
	for i, r := range cell {
		width -= text.RuneWidth(r)
		if width < 1 {
			return cell[:i] + "…"
		}
	}
	return cell
}

// writeRecords writes each row as a paragraph with one line per column.
func (t *TotalsTable) writeRecords(out *bufio.Writer) {
	width := 0
	for _, c := range t.Columns {
		width = max(width, text.StringWidth(c.Name))
	}
	for i := range t.Rows {
		if i > 0 {
			_ = out.WriteByte('\n')
		}
		for _, c := range t.Columns {
			_, _ = out.WriteString(text.Pad(c.Name, width, ' ') + columnGap + c.Cell(&t.Rows[i]) + "\n")
		}
	}
}

// PrintTotals prints totals in a format of --output.
func PrintTotals(c *console.Console, output string, a *oncelog.Aggregation, totals *oncelog.Totals) (err error) {
	out := bufio.NewWriter(c.Out)
	switch output {
	case OutputJSON:
		err = wire.WriteTotals(out, a, totals, slices.Values(totals.Rows))
		_ = out.WriteByte('\n') // Flush returns the error.
	case OutputCSV:
		err = query.WriteCSV(out, a, slices.Values(totals.Rows))
	default:
		newTotalsTable(a, totals.Rows).Write(out, c.Width)
	}
	flushErr := out.Flush() // What was written before an error is printed too.
	return cmp.Or(err, flushErr)
}

// EmptyHelp is the help of --empty.
const EmptyHelp = "add rows with a count of 0 for the windows without events"
