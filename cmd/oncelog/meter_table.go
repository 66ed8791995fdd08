package main

import (
	"bufio"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// printMeterTotals is printTotals for the rows of a meter, which may have balances.
func printMeterTotals(c *console.Console, output string, m *oncelog.Meter, a oncelog.Aggregation, t oncelog.Totals) error {
	if !m.IsBalance() || output == outputJSON {
		return printTotals(c, output, &a, &t)
	}
	a, rows := query.WithBalanceColumns(a, slices.Values(t.Rows))
	t.Rows = slices.Collect(rows)
	if err := printTotals(c, output, &a, &t); err != nil || output == outputCSV {
		return err
	}
	out := bufio.NewWriter(c.Out)
	for _, row := range t.Rows {
		if b := row.Balance; b != nil && len(b.Allowances) > 0 {
			_ = out.WriteByte('\n') // Flush returns the error.
			newAllowanceTable(b.Allowances).write(out, c.Width)
		}
	}
	return out.Flush()
}

func newAllowanceTable(all []oncelog.Allowance) *totalsTable {
	t := new(totalsTable)
	for _, a := range all {
		valid := "no"
		if a.Valid {
			valid = "yes"
		}
		t.rows = append(t.rows, oncelog.Row{
			By:     []oncelog.Value{{Text: boundaryText(a.Starts)}, {Text: boundaryText(a.Expires)}, {Text: valid}},
			Values: []oncelog.Value{{Text: a.Granted}, {Text: a.Used}, {Text: a.Left}, {Text: a.Overage}},
		})
	}
	for i, name := range []string{"starts (UTC)", "expires", "valid"} {
		t.add(totalsColumn{name: name, cell: func(r *oncelog.Row) string { return r.By[i].Text }})
	}
	for i, name := range []string{"granted", "used", "left", "overage"} {
		t.add(totalsColumn{name: name, numeric: true, cell: func(r *oncelog.Row) string { return decimalText(r.Values[i]) }})
	}
	return t
}

// boundaryText returns the start or the end of an allowance. It never rounds, because a grant that changes
// the allowance must repeat both exactly.
func boundaryText(t time.Time) string {
	switch {
	case t.IsZero():
		return "-"
	case t.Equal(t.Truncate(24 * time.Hour)):
		return t.Format(time.DateOnly)
	}
	return t.Format("2006-01-02 15:04:05.999999999")
}
