package refund

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/erase"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/english"
)

// command is one run of refund.
type command struct {
	cli.ClientOptions
	erase.Selection
	to string
	// namedTo is to if the flag was given, and otherwise "". A node then rejects a refund that a balance would miss.
	namedTo string

	console *console.Console
	log     *client.Client
	// responses counts the requests that have ended with a node's response, unless that was a failure of the cluster.
	responses atomic.Uint64
	// noteDone shows the progress of the current step, after each event.
	noteDone func()
}

// NewCommand returns the command "oncelog refund".
func NewCommand(c *console.Console) *cobra.Command {
	o := command{console: c, Selection: erase.Selection{Verb: "refunded"}}
	cmd := &cobra.Command{
		Use:   "refund",
		Short: "Take back what the selected events have charged",
		Long: `Take back what the selected events have charged.

Select them as in "oncelog events", with --topic and at least one more flag. The
command shows the total for each meter that has the topic --to, and asks.
Without a terminal, it needs --yes. Even with --yes, it stops if the selection
looks like a mistake, has a negative event that isn't a known refund, or has a
charge that someone may have refunded by hand. It also stops if retention has
removed events of the selected time range, unless you add --partial.

Each charge is refunded once, so you can repeat the command to continue. It
lists the charges that it can't refund, and then exits with 1.`,
		Example: `  oncelog refund --topic usage --event-id r1
  oncelog refund --topic usage --since 2026-12-20 --where status=500 --dry-run`,
		Args:    cli.MaxArgs(0),
		PreRunE: cli.RejectEmpty,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.complete(cmd.Flags().Changed); err != nil {
				return err
			}
			return o.Run(cmd.Context(), o.run)
		},
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	o.ClientOptions.Declare(cmd.Flags())
	o.Selection.Declare(cmd.Flags())
	cli.PartialVar(cmd.Flags(), &o.Query.Partial)
	cmd.Flags().StringVar(&o.to, "to", oncelog.DefaultRefundTopic, "the `topic` of the refunds")
	cli.CompleteTopics(cmd, &o.Targets)
	return cmd
}

func (o *command) complete(changed func(string) bool) error {
	if err := o.Complete(nil, changed); err != nil {
		return err
	}
	if changed("to") {
		o.namedTo = o.to
	}
	narrowing := []string{"where", "search", "event-id", "source", "before", "since", "until"}
	if len(o.Topics) == 0 || o.Query.After == 0 && !slices.ContainsFunc(narrowing, changed) {
		return cli.Usagef("select the charges with --topic and at least one more flag, such as --event-id, --since or --where")
	}
	if slices.Equal(o.Topics, []string{o.to}) {
		return cli.Usagef("--to %q: is also the topic of the charges; refunds need a topic of their own", o.to)
	}
	return nil
}

func (o *command) run(ctx context.Context, log *client.Client) error {
	o.log = log
	events, err := o.selectEvents(ctx)
	if err != nil {
		return err
	}
	if err := o.askAll(ctx, events, true); err != nil {
		return fmt.Errorf("nothing was refunded: %w", err)
	}
	if err := o.checkNegatives(ctx, events); err != nil {
		return err
	}
	if err := o.checkTopics(ctx, events); err != nil {
		return err
	}
	if err := o.checkManualRefunds(ctx, events); err != nil {
		return err
	}
	plan := summarize(events, refundable)
	plan.DryRun = o.DryRun
	o.preview(&plan)
	if o.DryRun || plan.Charges == 0 {
		return o.report(&plan)
	}
	if err := o.Confirm(ctx, o.console, "This refunds "+english.Count(plan.Charges, "charge")+"."); err != nil {
		return err
	}
	charges := slices.DeleteFunc(slices.Clone(events), func(e *event) bool { return e.state != refundable })
	err = o.askAll(ctx, charges, false)
	result := summarize(events, refunded)
	if err != nil {
		return fmt.Errorf("refunded at least %s of %s; repeat the command for the rest: %w",
			console.Number(result.Charges), english.Count(plan.Charges, "charge"), err)
	}
	if !maps.Equal(result.Amounts, plan.Amounts) {
		o.showAmounts("refunded", result.Amounts)
	}
	return o.report(&result)
}

func (o *command) preview(plan *summary) {
	c := cli.ForPreview(o.console, o.Output)
	text := english.Count(plan.Charges, "charge") + " to refund"
	add := func(count int, what string) {
		if count > 0 {
			text += fmt.Sprintf(", %s %s", console.Number(count), what)
		}
	}
	add(plan.Earlier, "already refunded")
	add(len(plan.Failed), "not refundable")
	if plan.Skipped > 0 {
		text += "; " + english.Count(plan.Skipped, "event") + " charged nothing"
	}
	c.Print("%s", c.Wrap(text))
	o.showAmounts("total", plan.Amounts)
}

func (o *command) showAmounts(title string, amounts map[string]string) {
	if len(amounts) == 0 {
		return
	}
	table := cli.ForPreview(o.console, o.Output).NewTable("meter", title)
	for _, meter := range slices.Sorted(maps.Keys(amounts)) {
		table.AppendRow([]any{meter, amounts[meter]})
	}
	table.Render()
}

// report prints the result. It returns an error if a charge remains.
func (o *command) report(s *summary) error {
	switch charges := english.Count(s.Charges, "charge"); {
	case o.Output == cli.OutputJSON:
		if err := console.WriteJSON(o.console.Out, s); err != nil {
			return err
		}
	case s.DryRun:
		o.console.Print("would refund %s", charges)
	default:
		o.console.Print("refunded %s", charges)
	}
	if len(s.Failed) == 0 {
		return nil
	}
	for _, f := range s.Failed[:min(len(s.Failed), cli.Screenful)] {
		o.console.Say("%s", o.console.Wrap(fmt.Sprintf("event %d: %s", f.ID, f.Reason)))
	}
	if more := len(s.Failed) - cli.Screenful; more > 0 {
		o.console.Say("and %s more; --output json lists all", console.Number(more))
	}
	return fmt.Errorf("%s can't be refunded", english.Count(len(s.Failed), "event"))
}
