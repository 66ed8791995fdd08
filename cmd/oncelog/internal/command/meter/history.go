package meter

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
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
	"github.com/oncelog/oncelog/internal/shellwords"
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

If some of the customer's events were removed or erased, the table lists those
that remain, with a ? for each figure that is no longer known. JSON and CSV
only do that with --partial, and leave such figures out.`,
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
	flags.BoolVar(&o.query.Partial, "partial", false, "in JSON and CSV, list the events that remain if some were removed or erased")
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
	h, err := o.read(ctx, log, &m, consistency)
	if err != nil {
		return err
	}
	if err := printHistory(c, o.Output, &o.query, &h); err != nil {
		return err
	}
	if h.Partial {
		explainPartialHistory(c, o.Output, name, &h)
	}
	if len(h.Lines) == 0 && !h.Partial {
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

// read only asks for a table's partial history after a refusal, because a partial history can lack figures even if
// none of the group's events is missing.
func (o *historyOptions) read(
	ctx context.Context, log *client.Client, m *oncelog.MeterStatus, consistency oncelog.Consistency,
) (oncelog.BalanceHistory, error) {
	h, refusal := log.MeterHistory(ctx, m.Name, o.query, consistency)
	if !errors.Is(refusal, oncelog.ErrRefused) || !m.Statements || o.query.Partial {
		return h, refusal
	}
	// A script could take the remaining lines for all of them.
	if o.Output != cli.OutputTable {
		return h, fmt.Errorf("%w; to list the events that remain, add --partial", refusal)
	}
	q := o.query
	q.Partial = true
	return log.MeterHistory(ctx, m.Name, q, consistency)
}

// explainPartialHistory describes what a partial history lacks.
func explainPartialHistory(c *console.Console, output, name string, h *oncelog.BalanceHistory) {
	text := fmt.Sprintf("some events up to position %d were removed or erased", h.MissingThrough)
	if output == cli.OutputCSV && h.BroughtForward != "" {
		text += "; the credit brought forward is " + h.BroughtForward
	}
	lacksFigures := func(l oncelog.HistoryLine) bool { return l.Balance == "" || l.PaidByCredit == "" }
	if output == cli.OutputTable && slices.ContainsFunc(h.Lines, lacksFigures) {
		text += ", so the figures marked ? are unknown"
	}
	c.Say("%s", c.Wrap(text))
	if output == cli.OutputTable && slices.ContainsFunc(h.Lines, func(l oncelog.HistoryLine) bool { return l.Uncertain }) {
		c.Say("the balance may have skipped the grants marked allowance?")
	}
	c.Say("the months are complete: oncelog meter statement %s", name)
}

func printHistory(c *console.Console, output string, q *oncelog.HistoryQuery, h *oncelog.BalanceHistory) error {
	out := bufio.NewWriter(c.Out) // Flush returns the error of any write.
	switch output {
	case cli.OutputJSON:
		_ = wire.WriteHistory(out, h)
		_ = out.WriteByte('\n')
	case cli.OutputCSV:
		_ = query.WriteHistoryCSV(out, q, h.Lines)
	default:
		writeHistoryTable(out, historyRows(q, h), c.Width)
	}
	return out.Flush()
}

// historyRows returns the lines as the rows of a table, with the credit brought forward in its place among them.
func historyRows(q *oncelog.HistoryQuery, h *oncelog.BalanceHistory) []oncelog.Row {
	rows := make([]oncelog.Row, len(h.Lines))
	for i := range h.Lines {
		l := &h.Lines[i]
		rows[i] = oncelog.Row{
			By:     valuesOf(strconv.FormatUint(l.ID, 10), l.Timestamp.Format(time.DateOnly), l.EventID, kindText(l)),
			Values: valuesOf(l.Amount, cmp.Or(l.PaidByCredit, "?"), cmp.Or(l.Credit, "?"), cmp.Or(l.Balance, "?")),
		}
	}
	i, isOnPage := placeOfGap(q, h)
	if !isOnPage || h.BroughtForward == "" {
		return rows
	}
	blank := oncelog.Value{Null: true}
	forward := oncelog.Row{By: []oncelog.Value{blank, blank, blank, {Text: "brought forward"}}, Values: valuesOf("", "", h.BroughtForward, "")}
	return slices.Insert(rows, i, forward)
}

// placeOfGap returns the index of the line that follows [oncelog.BalanceHistory.MissingThrough] in the query's order.
// isOnPage is false if the query may have left out lines in between.
func placeOfGap(q *oncelog.HistoryQuery, h *oncelog.BalanceHistory) (i int, isOnPage bool) {
	if q.After > h.MissingThrough || q.Before != 0 && q.Before <= h.MissingThrough {
		return 0, false
	}
	i = slices.IndexFunc(h.Lines, func(l oncelog.HistoryLine) bool {
		if q.Order == oncelog.ByIDDescending {
			return l.ID <= h.MissingThrough
		}
		return l.ID > h.MissingThrough
	})
	if i < 0 {
		return len(h.Lines), !h.More
	}
	return i, true
}

// writeHistoryTable leaves out the event_id if a terminal has no room for it, and says so.
func writeHistoryTable(out *bufio.Writer, rows []oncelog.Row, width int) {
	texts := []string{"id", "date (UTC)", "event_id", "kind"}
	t := newAmountTable(texts, []string{"amount", "by credit", "credit", "balance"}, rows)
	// The credit brought forward isn't an event, so its cells must stay blank.
	for i := range texts {
		t.Columns[i].Cell = func(r *oncelog.Row) string {
			if r.By[i].Null {
				return ""
			}
			return cli.ValueText(r.By[i])
		}
	}
	if width == 0 || len(rows) == 0 || t.ShrinkTo(width) {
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
	case l.Uncertain:
		return "allowance?"
	}
	return "allowance"
}
