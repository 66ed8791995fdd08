package meter

import (
	"bufio"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// printMeterTotals is cli.PrintTotals for the rows of a meter, which may have balances.
func printMeterTotals(c *console.Console, output string, m *oncelog.Meter, a oncelog.Aggregation, t oncelog.Totals) error {
	if !m.IsBalance() || output == cli.OutputJSON {
		return cli.PrintTotals(c, output, &a, &t)
	}
	a, rows := query.WithBalanceColumns(a, slices.Values(t.Rows))
	t.Rows = slices.Collect(rows)
	if err := cli.PrintTotals(c, output, &a, &t); err != nil || output == cli.OutputCSV {
		return err
	}
	out := bufio.NewWriter(c.Out)
	for _, row := range t.Rows {
		if b := row.Balance; b != nil {
			newAllowanceTable(b.Allowances).WriteParagraph(out, c.Width)
		}
	}
	return out.Flush()
}

func newAllowanceTable(all []oncelog.Allowance) *cli.TotalsTable {
	var rows []oncelog.Row
	for _, a := range all {
		valid := "no"
		if a.Valid {
			valid = "yes"
		}
		rows = append(rows, oncelog.Row{
			By:     valuesOf(boundaryText(a.Starts), boundaryText(a.Expires), valid),
			Values: valuesOf(a.Granted, a.Used, a.Left, a.Overage),
		})
	}
	return newPeriodTable([]string{"valid"}, []string{"granted", "used", "left", "overage"}, rows)
}

// newPeriodTable is newAmountTable for rows whose By begins with an allowance's start and end.
func newPeriodTable(texts, amounts []string, rows []oncelog.Row) *cli.TotalsTable {
	t := newAmountTable(append([]string{"starts (UTC)", "expires"}, texts...), amounts, rows)
	for i := range t.Columns {
		t.Columns[i].Shortens = false // see boundaryText
	}
	return t
}

// newAmountTable returns a table with these names for the rows' By and Values.
func newAmountTable(texts, amounts []string, rows []oncelog.Row) *cli.TotalsTable {
	t := &cli.TotalsTable{Rows: rows}
	for i, name := range texts {
		t.Add(cli.TotalsColumn{
			Name: name, Shortens: true,
			Cell: func(r *oncelog.Row) string { return cli.ValueText(r.By[i]) },
		})
	}
	for i, name := range amounts {
		t.Add(cli.TotalsColumn{
			Name: name, Numeric: true,
			Cell: func(r *oncelog.Row) string { return cli.DecimalText(r.Values[i]) },
		})
	}
	return t
}

func valuesOf(texts ...string) []oncelog.Value {
	values := make([]oncelog.Value, len(texts))
	for i, text := range texts {
		values[i].Text = text
	}
	return values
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
