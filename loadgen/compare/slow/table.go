//go:build linux

package main

import (
	"fmt"
	"os"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
)

// results is a table whose first two columns are names. The others are figures.
type results struct {
	title  string
	writer table.Writer
}

func newTable(title string, header ...any) results {
	w := table.NewWriter()
	w.Style().Options = table.Options{SeparateHeader: true}
	w.Style().Format.Header = text.FormatDefault
	w.Style().Box.PaddingLeft = ""
	w.AppendHeader(header)
	var figures []table.ColumnConfig
	for number := 3; number <= len(header); number++ {
		figures = append(figures, table.ColumnConfig{Number: number, Align: text.AlignRight, AlignHeader: text.AlignRight})
	}
	w.SetColumnConfigs(figures)
	return results{title, w}
}

// add adds a row, and shows it as progress.
func (r results) add(row ...any) {
	note("  %v", row)
	r.writer.AppendRow(row)
}

func (r results) print() { _, _ = fmt.Fprintf(os.Stdout, "\n%s\n\n%s\n\n", r.title, r.writer.Render()) }
