package meter

import (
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

// forgetOptions are the flags of meter forget.
type forgetOptions struct {
	cli.ClientOptions
	cli.Confirmation
	where  []string
	reason string
	wait   bool
}

func newForget(c *console.Console) *cobra.Command {
	var o forgetOptions
	cmd := meterCommand(&o.ClientOptions, &cobra.Command{
		Use:   "forget NAME",
		Short: "Permanently remove a customer's rows from a meter",
		Long: `Permanently remove rows from a meter, and their texts from the files of all
nodes. That also resets their totals, allowances and credit, and frees what open
holds reserve in them.

Give a value for one or more of the meter's --by fields. The command shows the
rows, and asks. Without a terminal, it needs --yes. Stored events keep their
texts; "oncelog erase --meters" removes both the events and the rows.`,
		Example: `  oncelog meter forget tokens --where customer=acme --dry-run
  oncelog meter forget tokens --where customer=acme --wait`,
	}, func(ctx context.Context, log *client.Client, name string) error { return o.forget(ctx, c, log, name) })
	flags := cmd.Flags()
	flags.StringArrayVar(&o.where, "where", nil,
		"the rows to forget, as a `condition` such as customer=acme; repeat it for another field")
	flags.StringVar(&o.reason, "reason", "", cli.ReasonHelp)
	flags.BoolVar(&o.wait, "wait", false, "wait until no node's files contain the rows")
	o.Confirmation.Declare(flags)
	return cmd
}

func (o *forgetOptions) forget(ctx context.Context, c *console.Console, log *client.Client, name string) error {
	rows, err := o.preview(ctx, cli.ForPreview(c, o.Output), log, name)
	switch {
	case err != nil:
		return err
	case o.DryRun && o.Output == cli.OutputJSON:
		return console.WriteJSON(c.Out, map[string]any{"dry_run": true, "meter": name, "rows": rows})
	case o.DryRun:
		c.Print("would forget %s", english.Count(rows, "row"))
		c.Say("that would %s", WhatForgettingResets(o.where))
		return nil
	}
	// Even without rows, the purge matters: a node's files may have the texts in a refused event.
	warning := fmt.Sprintf("This permanently removes %s. It will %s.",
		english.Count(rows, "row"), WhatForgettingResets(o.where))
	if err := o.Confirm(ctx, c, warning); err != nil {
		return err
	}
	forgotten, err := log.Forget(ctx, oncelog.Forgetting{Meter: name, Where: o.where, Reason: o.reason})
	if err != nil {
		return err
	}
	if o.wait {
		if err := cli.AwaitPurge(ctx, c, log, forgotten.Pending); err != nil {
			return fmt.Errorf("forgot %s, but files may still contain them: %w",
				english.Count(forgotten.Rows, "row"), err)
		}
		forgotten.Pending = nil
	}
	if o.Output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(forgotten))
	}
	c.Print("forgot %s", english.Count(forgotten.Rows, "row"))
	cli.SayPending(c, forgotten.Pending, "are still purging their files")
	return nil
}

// WhatForgettingResets names the effects that the rows don't show: a group can have holds, but no row.
func WhatForgettingResets(where []string) string {
	return "reset the totals, allowances and credit for " + strings.Join(where, " and ") + ", and free what holds reserve"
}

// preview checks the conditions, shows the first rows that they select, and returns the number of all.
func (o *forgetOptions) preview(ctx context.Context, c *console.Console, log *client.Client, name string) (int, error) {
	if len(o.where) == 0 {
		return 0, cli.Usagef(`select the rows with --where, as in customer=acme; "oncelog meter remove" removes all`)
	}
	if i := slices.IndexFunc(o.where, query.HasEmptyValue); i >= 0 { // usually a variable that isn't set
		return 0, cli.Usagef("--where %q: the value must not be empty", o.where[i])
	}
	if err := (&oncelog.Forgetting{Reason: o.reason}).Validate(); err != nil {
		return 0, cli.Usagef("--reason: %w", err)
	}
	m, err := log.Meter(ctx, name, oncelog.Linearizable)
	if err != nil {
		return 0, err
	}
	plan, err := query.NewMeterPlan(&m.Meter, nil)
	if err != nil {
		return 0, cli.FlagFault(err)
	}
	if _, err := plan.SelectToForget(o.where); err != nil {
		return 0, cli.FlagFault(err)
	}
	return ShowRowsToForget(ctx, c, log, &m, o.where, o.DryRun)
}

// ShowRowsToForget shows the rows that conditions select, and returns their number. Only a dry run shows
// more than a screenful.
func ShowRowsToForget(
	ctx context.Context, c *console.Console, log *client.Client, m *oncelog.MeterStatus, where []string, dryRun bool,
) (int, error) {
	if m.Failure != "" {
		c.Say("the balance %s couldn't be built, so any rows to forget can't be shown", m.Name)
		return 0, nil
	}
	if !m.Ready {
		return 0, whyNotReady(m)
	}
	totals, err := log.MeterTotals(ctx, m.Name, oncelog.MeterQuery{Where: where, Partial: true}, oncelog.Linearizable)
	if err != nil {
		return 0, err
	}
	a := m.Aggregation()
	all := len(totals.Rows)
	if all > cli.Screenful && !dryRun {
		totals.Rows = totals.Rows[:cli.Screenful]
		defer c.Say("and %s more; --dry-run shows all", console.Number(all-cli.Screenful))
	}
	return all, printMeterTotals(c, cli.OutputTable, &m.Meter, a, totals)
}
