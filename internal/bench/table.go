package bench

import (
	"fmt"
	"io"
	"slices"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
)

// WriteTable writes r for people, in 80 columns: a table of the speeds, a table of the CPU time and
// memory, and a legend. It ignores errors of w.
func (r Report) WriteTable(w io.Writer) {
	r.writeCases(w, Result.speedRow, "per second", "least..greatest", "p50 ms", "p99 ms", "p99.9 ms")
	if slices.ContainsFunc(r.Cases, func(c Result) bool { return c.NodesCPU != nil }) {
		r.writeCases(w, Result.useRow, "nodes µs", "load µs", "RSS MiB", "anon MiB")
		_, _ = fmt.Fprint(w, useLegend)
	}
	_, _ = fmt.Fprint(w, r.runLegend())
}

// writeCases writes a table with a row for each case, followed by an empty line.
func (r Report) writeCases(w io.Writer, row func(Result) table.Row, columns ...any) {
	style := table.StyleDefault
	style.Options = table.OptionsNoBordersAndSeparators
	style.Box.PaddingLeft = ""
	style.Box.PaddingRight = "  "
	style.Format.Header = text.FormatDefault
	var numbers []table.ColumnConfig
	for i := range columns {
		numbers = append(numbers, table.ColumnConfig{Number: i + 2, Align: text.AlignRight, AlignHeader: text.AlignRight})
	}
	t := table.NewWriter()
	t.SetStyle(style)
	t.SetColumnConfigs(numbers)
	t.SuppressEmptyColumns()
	t.SuppressTrailingSpaces()
	t.AppendHeader(append(table.Row{"case"}, columns...))
	for _, c := range r.Cases {
		t.AppendRow(append(table.Row{c.Name}, row(c)...))
	}
	_, _ = fmt.Fprintf(w, "%s\n\n", t.Render())
}

func (r Result) speedRow() table.Row {
	return table.Row{
		fmt.Sprintf("%.0f %s", r.PerSecond.Median, r.Unit),
		fmt.Sprintf("%.0f..%.0f", r.PerSecond.Least, r.PerSecond.Greatest),
		median(r.P50, "%.2f"), median(r.P99, "%.2f"), median(r.P999, "%.2f"),
	}
}

func (r Result) useRow() table.Row {
	return table.Row{
		median(r.NodesCPU, "%.1f"), median(r.LoadCPU, "%.1f"),
		fmt.Sprint(r.MostRSS >> 20), fmt.Sprint(r.MostAnon >> 20),
	}
}

// median formats the median of s, or returns "" if s is nil.
func median(s *Spread, format string) string {
	if s == nil {
		return ""
	}
	return fmt.Sprintf(format, s.Median)
}

// useLegend explains the columns of CPU time and memory.
const useLegend = `µs is the CPU time per event or read, of all nodes and of the load generator.
RSS is the most memory that a node used, and anon is that without mapped files.
`

// runLegend describes the rounds, the log and the machine.
func (r Report) runLegend() string {
	var most int64
	for _, n := range r.Log.Nodes {
		most = max(most, n.Bytes)
	}
	s := fmt.Sprintf("Speeds and times are the medians of %d rounds, with seed %d.\n", r.Rounds, r.Seed)
	if r.Rounds == 1 {
		s = fmt.Sprintf("Speeds and times are from a single round, with seed %d.\n", r.Seed)
	}
	if r.Elections > 0 {
		s += fmt.Sprintf("Measurements that were repeated because the leader changed: %d.\n", r.Elections)
	}
	return s + fmt.Sprintf(`The log grew from %d to %d events, and takes up %d MiB per node.
oncelog %s, %s %s/%s, nodes: %d, shared cores: %d.
`, r.Log.EventsBefore, r.Log.EventsAfter, most>>20,
		r.Machine.Oncelog, r.Machine.Go, r.Machine.OS, r.Machine.Arch, len(r.Log.Nodes), r.Machine.Cores)
}
