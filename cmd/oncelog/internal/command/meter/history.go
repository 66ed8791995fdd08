package meter

import (
	"bufio"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/shellwords"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// historyOptions are the flags of meter history.
type historyOptions struct {
	cli.ClientOptions
	query              oncelog.HistoryQuery
	order, consistency string
}

func newHistory(c *console.Console) *cobra.Command {
	var o historyOptions
	cmd := meterCommand(&o.ClientOptions, &cobra.Command{
		Use:   "history NAME",
		Short: "Explain one customer's balance, event by event",
		Long: `Explain one customer's balance, event by event.

Each line is a grant of credit or of an allowance, usage, or a refund. It shows
how much the credit has paid; the allowances have paid the rest. Its credit and
balance are those right after the event, with the allowances that are valid at
its timestamp. The current balance follows, with all its allowances.

A history needs all of the customer's events. If some were removed or erased,
use "oncelog meter statement".`,
		Example: `  oncelog meter history wallet --where customer=acme
  oncelog meter history wallet --where customer=acme --order -id --limit 20
  oncelog meter history wallet --where customer=acme --output csv`,
	}, func(ctx context.Context, log *client.Client, name string) error { return o.show(ctx, c, log, name) }, cli.OutputCSV)
	flags := cmd.Flags()
	flags.StringArrayVar(&o.query.Where, "where", nil,
		"the group, as a `condition` such as customer=acme; repeat it for each field of the meter")
	flags.Uint64Var(&o.query.After, "after", 0, "only the lines after this `position`")
	flags.Uint64Var(&o.query.Before, "before", 0, "only the lines before this `position`")
	flags.IntVar(&o.query.Limit, "limit", 0, "maximum number of lines; 0 for all")
	flagtype.ChoiceVar(flags, &o.order, "order", "sort order", "id", "-id")
	cli.ConsistencyVar(flags, &o.consistency)
	return cmd
}

func (o *historyOptions) show(ctx context.Context, c *console.Console, log *client.Client, name string) error {
	consistency := cli.ConsistencyOf(o.consistency)
	m, err := readyMeter(ctx, log, name, consistency)
	if err != nil {
		return err
	}
	if m.Statements && len(o.query.Where) < len(m.By) {
		return cli.Usagef("a history is for one group; name it with %s", shellwords.Join(flagsForOneGroup(&m.Meter)))
	}
	nextPage := "--after"
	if o.order == "-id" {
		o.query.Order = oncelog.ByIDDescending
		nextPage = "--before"
	}
	h, err := log.MeterHistory(ctx, name, o.query, consistency)
	if err != nil {
		return err
	}
	if err := printHistory(c, o.Output, &h); err != nil {
		return err
	}
	if len(h.Lines) == 0 {
		c.Say("the meter has counted no such events")
		return nil
	}
	if h.More {
		c.Say("there are more lines; continue with %s %d", nextPage, h.Lines[len(h.Lines)-1].ID)
	}
	if o.Output != cli.OutputTable {
		return nil
	}
	// Allowances start and expire without an event, so the lines alone don't explain the current balance.
	c.Print("\nnow:")
	current := meterShowOptions{query: oncelog.MeterQuery{Where: o.query.Where}, consistency: o.consistency}
	return current.show(ctx, c, log, name)
}

func printHistory(c *console.Console, output string, h *oncelog.BalanceHistory) error {
	out := bufio.NewWriter(c.Out) // Flush returns the error of any write.
	switch output {
	case cli.OutputJSON:
		_ = wire.WriteHistory(out, h)
		_ = out.WriteByte('\n')
	case cli.OutputCSV:
		_ = query.WriteHistoryCSV(out, h.Lines)
	default:
		writeHistoryTable(out, h.Lines, c.Width)
	}
	return out.Flush()
}

// writeHistoryTable leaves out the event_id if a terminal has no room for it, and says so.
func writeHistoryTable(out *bufio.Writer, lines []oncelog.HistoryLine, width int) {
	rows := make([]oncelog.Row, len(lines))
	for i := range lines {
		l := &lines[i]
		rows[i] = oncelog.Row{
			By:     valuesOf(strconv.FormatUint(l.ID, 10), l.Timestamp.Format(time.DateOnly), l.EventID, kindText(l)),
			Values: valuesOf(l.Amount, l.PaidByCredit, l.Credit, l.Balance),
		}
	}
	t := newAmountTable([]string{"id", "date (UTC)", "event_id", "kind"}, []string{"amount", "by credit", "credit", "balance"}, rows)
	if width == 0 || len(lines) == 0 || t.ShrinkTo(width) {
		t.Write(out, width)
		return
	}
	t.Columns = slices.DeleteFunc(t.Columns, func(c cli.TotalsColumn) bool { return c.Name == "event_id" })
	t.Write(out, width)
	_, _ = out.WriteString("event_id doesn't fit; --output csv shows all columns\n")
}

// kindText tells the two kinds of grants apart.
func kindText(l *oncelog.HistoryLine) string {
	switch {
	case l.Kind != oncelog.GrantLine:
		return string(l.Kind)
	case l.Expires.IsZero():
		return "credit"
	}
	return "allowance"
}
