package meter

import (
	"bufio"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// statementOptions are the flags of meter statement.
type statementOptions struct {
	cli.ClientOptions
	query       oncelog.StatementQuery
	consistency string
}

func newStatement(c *console.Console) *cobra.Command {
	var o statementOptions
	cmd := meterCommand(&o.ClientOptions, &cobra.Command{
		Use:   "statement NAME",
		Short: "Print a month of a balance: usage, credit, debts, and what expired",
		Long: `Print a month of a balance: what each customer used, what expired, and the
allowances, credit and debt at the month's end. The totals follow.

An event counts in the month when it was stored, whatever its timestamp is.
So a month that has ended never changes, and the next one opens where it closed.
CSV and JSON have all figures for each customer.`,
		Example: `  oncelog meter statement wallet --month last-month
  oncelog meter statement wallet --month 2026-12 --output csv
  oncelog meter statement wallet --debtors --top 10
  oncelog meter statement wallet --where customer=acme`,
	}, func(ctx context.Context, log *client.Client, name string) error { return o.show(ctx, c, log, name) }, cli.OutputCSV)
	flags := cmd.Flags()
	flags.StringVar(&o.query.Month, "month", "", "a `month` such as 2026-12, or last-month (default: this-month)")
	flags.StringArrayVar(&o.query.Where, "where", nil, groupsHelp)
	flags.BoolVar(&o.query.Debtors, "debtors", false, "only list the groups with a debt; the totals still cover all")
	flags.IntVar(&o.query.Top, "top", 0, "with --debtors: only this many, starting with the largest debt")
	cli.ConsistencyVar(flags, &o.consistency)
	return cmd
}

func (o *statementOptions) show(ctx context.Context, c *console.Console, log *client.Client, name string) error {
	if err := query.CheckDebtors(&o.query); err != nil {
		return cli.FlagFault(err)
	}
	consistency := cli.ConsistencyOf(o.consistency)
	m, err := readyMeter(ctx, log, name, consistency)
	if err != nil {
		return err
	}
	busy := console.NewBusyLine(c, "reading rows")
	busy.Show()
	s, err := log.MeterStatement(ctx, name, o.query, consistency)
	busy.Hide()
	if err != nil {
		return err
	}
	if err := printStatement(c, o.Output, m.By, &s); err != nil {
		return err
	}
	if s.Totals.Groups == 0 {
		c.Say("no such rows in %s; an event counts in the month when it was stored", s.Month)
	}
	if o.Output == cli.OutputCSV && !s.Closed {
		c.Say("%s is still open, so these figures can change", s.Month)
	}
	sayLastChange(c, &m, s.After+1) // A single scan then can't confirm the month's usage.
	sayMeterNotes(c, &m.Meter, &oncelog.Totals{Skipped: m.Skipped, Removed: m.Removed, Erased: m.Erased}, pointerTo(ctx, log, consistency))
	return nil
}

func printStatement(c *console.Console, output string, by []string, s *oncelog.Statement) error {
	out := bufio.NewWriter(c.Out) // Flush returns the error of any write.
	switch output {
	case cli.OutputJSON:
		_ = wire.WriteStatement(out, by, s, slices.Values(s.Rows))
		_ = out.WriteByte('\n')
	case cli.OutputCSV:
		_ = query.WriteStatementCSV(out, s.Month, by, slices.Values(s.Rows))
	default:
		_, _ = fmt.Fprintln(out, statementTitle(s))
		newStatementTable(by, s.Rows).WriteParagraph(out, c.Width)
		writeStatementTotals(out, &s.Totals, c.Width)
	}
	return out.Flush()
}

func statementTitle(s *oncelog.Statement) string {
	state := "open"
	if s.Closed {
		state = "closed"
	}
	return fmt.Sprintf("%s (%s), %s; events --after %d --before %d", s.Month, s.Zone, state, s.After, s.Through+1)
}

func newStatementTable(by []string, all []oncelog.StatementRow) *cli.TotalsTable {
	rows := make([]oncelog.Row, len(all))
	for i := range all {
		r := &all[i]
		credit, debt := r.ClosingCredit, "0"
		if owed, isDebt := strings.CutPrefix(credit, "-"); isDebt {
			credit, debt = "0", owed
		}
		rows[i] = oncelog.Row{By: r.By, Values: valuesOf(r.Used, r.Refunded, r.Expired, r.ClosingAllowances, credit, debt)}
	}
	return newAmountTable(by, []string{"used", "refunded", "expired", "allowances", "credit", "debt"}, rows)
}

func writeStatementTotals(out *bufio.Writer, t *oncelog.StatementTotals, width int) {
	if t.Groups == 0 {
		return
	}
	allowances := valuesOf(t.OpeningAllowances, t.AllowancesGranted, t.PaidByAllowances, t.Expired, t.ClosingAllowances)
	credit := valuesOf(t.OpeningCredit, t.CreditGranted, t.PaidByCredit, "0", t.ClosingCredit)
	newAmountTable([]string{"total"}, []string{"opening", "granted", "spent", "expired", "closing"}, []oncelog.Row{
		{By: valuesOf("allowances"), Values: allowances},
		{By: valuesOf("credit - debts"), Values: credit},
	}).WriteParagraph(out, width)

	text := func(amount string) string { return cli.DecimalText(oncelog.Value{Text: amount}) }
	_, _ = fmt.Fprintf(out, `
used                %s
refunded            %s, including %s that matched no usage
outstanding credit  %s
debts               %s, owed by %s of %s
`, text(t.Used), text(t.Refunded), text(t.UnmatchedRefunds), text(t.OutstandingCredit), text(t.Debts),
		console.Number(t.Debtors), english.Count(t.Groups, "group"))
}
