package main

import (
	"bufio"
	"slices"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// totalsTable shows the rows of an aggregation. The usual table won't do: it cuts off what doesn't
// fit the terminal, which would be the totals, and it needs gigabytes for a million rows.
type totalsTable struct {
	columns []totalsColumn
	rows    []oncelog.Row
}

type totalsColumn struct {
	name string
	cell func(*oncelog.Row) string
	// numeric columns are aligned to the right. Only texts from events can be shortened.
	numeric, shortens bool
	width             int
}

const (
	columnGap = "  "
	// shortestText is the width below which a text isn't shortened.
	shortestText = 20
)

func newTotalsTable(a *oncelog.Aggregation, rows []oncelog.Row) *totalsTable {
	t := &totalsTable{rows: rows}
	if a.Window != "" {
		name, layout := windowForm(a, rows)
		t.add(totalsColumn{name: name, cell: func(r *oncelog.Row) string { return r.Window.Format(layout) }})
	}
	for i, field := range a.By {
		cell := func(r *oncelog.Row) string { return valueText(r.By[i]) }
		t.add(totalsColumn{name: field, shortens: true, cell: cell})
	}
	count := func(r *oncelog.Row) string { return console.Number(r.Count).String() }
	t.add(totalsColumn{name: "count", numeric: true, cell: count})
	for i, f := range a.Functions {
		if f.Kind == oncelog.Last {
			cell := func(r *oncelog.Row) string { return valueText(r.Values[i]) }
			t.add(totalsColumn{name: f.String(), shortens: true, cell: cell})
		} else {
			cell := func(r *oncelog.Row) string { return decimalText(r.Values[i]) }
			t.add(totalsColumn{name: f.String(), numeric: true, cell: cell})
		}
	}
	return t
}

// add adds a column that is as wide as its longest cell.
func (t *totalsTable) add(c totalsColumn) {
	c.name = console.OneLine(c.name)
	c.width = text.StringWidth(c.name)
	for i := range t.rows {
		c.width = max(c.width, text.StringWidth(c.cell(&t.rows[i])))
	}
	t.columns = append(t.columns, c)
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

// valueText returns a value from an event. It quotes the texts that would look like no value.
func valueText(v oncelog.Value) string {
	if !v.Null && (strings.TrimSpace(v.Text) == "" || v.Text == "null") {
		return `"` + console.OneLine(v.Text) + `"`
	}
	return console.OneLine(v.String())
}

// decimalText returns a number with commas between groups of three digits before the point.
func decimalText(v oncelog.Value) string {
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

// write writes the table in lines of up to width characters, or of any length with 0. If shortening
// the texts isn't enough, each value gets a line of its own. The caller checks out for errors.
func (t *totalsTable) write(out *bufio.Writer, width int) {
	if len(t.rows) == 0 {
		return
	}
	if width != 0 {
		fits := t.shrinkTo(width)
		if !fits {
			t.writeRecords(out)
			return
		}
	}
	t.writeLine(out, func(c *totalsColumn) string { return c.name })
	for i := range t.rows {
		t.writeLine(out, func(c *totalsColumn) string { return c.cell(&t.rows[i]) })
	}
}

// writeParagraph writes an empty line and the table, unless it has no rows.
func (t *totalsTable) writeParagraph(out *bufio.Writer, width int) {
	if len(t.rows) > 0 {
		_ = out.WriteByte('\n')
		t.write(out, width)
	}
}

// shrinkTo narrows the widest columns of texts until the table fits, and reports whether it does.
func (t *totalsTable) shrinkTo(width int) bool {
	excess := -len(columnGap) - width
	for i := range t.columns {
		if c := &t.columns[i]; c.shortens {
			c.width = min(c.width, width)
		}
		excess += t.columns[i].width + len(columnGap)
	}
	for ; excess > 0; excess-- {
		var widest *totalsColumn
		for i := range t.columns {
			if c := &t.columns[i]; c.shortens && c.width > shortestText && (widest == nil || c.width > widest.width) {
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

func (t *totalsTable) writeLine(out *bufio.Writer, cellOf func(*totalsColumn) string) {
	cells := make([]string, len(t.columns))
	for i := range t.columns {
		c := &t.columns[i]
		cell := cellOf(c)
		if text.StringWidth(cell) > c.width {
			cell = shortenTo(cell, c.width)
		}
		padding := strings.Repeat(" ", c.width-text.StringWidth(cell))
		cells[i] = cell + padding
		if c.numeric {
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
func (t *totalsTable) writeRecords(out *bufio.Writer) {
	width := 0
	for _, c := range t.columns {
		width = max(width, text.StringWidth(c.name))
	}
	for i := range t.rows {
		if i > 0 {
			_ = out.WriteByte('\n')
		}
		for _, c := range t.columns {
			_, _ = out.WriteString(text.Pad(c.name, width, ' ') + columnGap + c.cell(&t.rows[i]) + "\n")
		}
	}
}
