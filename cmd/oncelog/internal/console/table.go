package console

import (
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
)

// NewTable returns a table without borders. On a terminal, it cuts off rows that are too long.
func (c *Console) NewTable(header ...any) table.Writer {
	t := table.NewWriter()
	t.SetOutputMirror(forPeople{c.Out})
	style := table.StyleDefault
	style.Options = table.OptionsNoBordersAndSeparators
	style.Options.SeparateColumns = true
	style.Box.PaddingLeft = ""
	style.Box.MiddleVertical = "  "
	style.Box.PaddingRight = ""
	style.Box.UnfinishedRow = "…"
	style.Format.Header = text.FormatDefault
	t.SetStyle(style)
	t.SetAllowedRowLength(c.Width)
	t.SuppressTrailingSpaces()
	if len(header) > 0 {
		t.AppendHeader(header)
	}
	return textTable{t}
}

// textTable is a table that keeps each text on a single line.
type textTable struct{ table.Writer }

// AppendRow implements [table.Writer].
func (t textTable) AppendRow(row table.Row, config ...table.RowConfig) {
	for i, cell := range row {
		if text, ok := cell.(string); ok {
			row[i] = OneLine(text)
		}
	}
	t.Writer.AppendRow(row, config...)
}
