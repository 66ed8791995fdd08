package console

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"unicode"

	"github.com/jedib0t/go-pretty/v6/text"
)

// Table is a table without borders. Columns of numbers are aligned to the right. On a terminal, rows that
// are too long are cut off.
//
// It measures each cell only once, because "oncelog events > file" may write millions of rows.
type Table struct {
	console *Console
	columns []column
	// rows begins with the header, if there is one.
	rows [][]cell
}

type column struct {
	width   int
	hasText bool
}

type cell struct {
	text  string
	width int
}

// NewTable returns a table without rows. The header is optional.
func (c *Console) NewTable(header ...any) *Table {
	t := &Table{console: c}
	if len(header) > 0 {
		t.add(header)
	}
	return t
}

// AppendRow adds a row, with each value on a single line. A nil value is an empty cell that fits any column.
func (t *Table) AppendRow(values []any) {
	t.add(values)
	for i, v := range values {
		if v != nil && !isNumber(v) {
			t.columns[i].hasText = true
		}
	}
}

func (t *Table) add(values []any) {
	row := make([]cell, len(values))
	for i, v := range values {
		if i == len(t.columns) {
			t.columns = append(t.columns, column{})
		}
		shown := textOf(v)
		row[i] = cell{shown, text.StringWidthWithoutEscSequences(shown)}
		t.columns[i].width = max(t.columns[i].width, row[i].width)
	}
	t.rows = append(t.rows, row)
}

func textOf(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case Painted:
		return string(v)
	case string:
		return OneLine(v)
	}
	return OneLine(fmt.Sprint(value))
}

func isNumber(value any) bool {
	v := reflect.ValueOf(value)
	return v.CanInt() || v.CanUint() || v.CanFloat()
}

// Render writes the table to standard output. [Console.OutputError] reports whether that has failed.
func (t *Table) Render() {
	var lines, line []byte
	for _, row := range t.rows {
		line = t.appendLine(line[:0], row)
		lines = append(lines, bytes.TrimRightFunc(t.cutOff(line), unicode.IsSpace)...)
		lines = append(lines, '\n')
	}
	_, _ = forPeople{t.console.Out}.Write(lines)
}

func (t *Table) appendLine(line []byte, row []cell) []byte {
	for i, col := range t.columns {
		if i > 0 {
			line = append(line, "  "...)
		}
		var c cell
		if i < len(row) {
			c = row[i]
		}
		first, second := strings.Repeat(" ", col.width-c.width), c.text
		if col.hasText {
			first, second = second, first
		}
		line = append(line, first...)
		line = append(line, second...)
	}
	return line
}

// cutOff returns what fits the terminal of a line.
func (t *Table) cutOff(line []byte) []byte {
	most := t.console.Width
	if most == 0 || text.StringWidthWithoutEscSequences(string(line)) <= most {
		return line
	}
	return []byte(text.Trim(string(line), most-1) + "…")
}
