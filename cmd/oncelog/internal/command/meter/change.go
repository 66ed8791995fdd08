package meter

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/definitions"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// changeOptions are the flags of meter change.
type changeOptions struct {
	cli.ClientOptions
	cli.Confirmation
	flags                  *pflag.FlagSet
	topics, where, aliases []string
	protect                bool
}

func newChange(c *console.Console) *cobra.Command {
	var o changeOptions
	cmd := meterCommand(&o.ClientOptions, &cobra.Command{
		Use:   "change NAME",
		Short: "Change how a meter counts new events, or protect it",
		Long: `Change a meter's topics, conditions or aliases, or protect it against removal.
The change applies to the events that are stored afterwards, whatever their
timestamps. Totals, balances, holds, thresholds and statements stay.

Each flag replaces its whole list, and whatever you leave out stays. Topics can
only be added: to stop counting one, use a condition such as 'topic!=batch'.
New conditions must share a field with the old ones, so that none is dropped by
mistake. Try a change with --dry-run first. Without flags, the command lists the
meter's revisions. It asks before a balance starts to reject events like the
newest ones.

Before you exclude events, stop sending limits with them, and refund any wrong
charges.`,
		Example: `  oncelog meter change wallet --protect
  oncelog meter change wallet --topic usage,batch --dry-run
  oncelog meter change wallet --alias usd=cost
  oncelog meter change wallet --where 'status<400'`,
	}, func(ctx context.Context, log *client.Client, name string) error { return o.run(ctx, c, log, name) })
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		return cli.CheckEmpty(cmd.Flags(), "targets", "ca-file", "token-file", "where", "alias")
	}
	o.flags = cmd.Flags()
	flagtype.ListVarP(o.flags, &o.topics, "topic", "t", "count the events of these topics, including the current ones")
	o.flags.StringArrayVar(&o.where, "where", nil, "only count events that meet a `condition`; repeat it for more, or give '' for none")
	flagtype.ListVar(o.flags, &o.aliases, "alias", definitions.AliasHelp+"; '' for none")
	o.flags.BoolVar(&o.protect, "protect", false, "reject the meter's removal, until you use --protect=false")
	o.Confirmation.Declare(o.flags)
	_ = cmd.RegisterFlagCompletionFunc("topic", cli.Completion(&o.Targets, cli.TopicNames)) // the flag exists
	return cmd
}

func (o *changeOptions) run(ctx context.Context, c *console.Console, log *client.Client, name string) error {
	change, err := o.change()
	if err != nil {
		return err
	}
	old, err := log.Meter(ctx, name, oncelog.Linearizable)
	switch {
	case err != nil:
		return err
	case !slices.ContainsFunc([]string{"topic", "where", "alias", "protect"}, o.flags.Changed):
		return showRevisions(c, o.Output, &old)
	case !old.Ready: // the request would be retried until its timeout
		return whyNotReady(&old)
	}
	if err := checkReplacement(old.Where, change.Where); err != nil {
		return err
	}
	tried, err := preview.EvenIfOutdated(log.PreviewMeterChange(ctx, name, change))
	if err != nil {
		return withFlags(err)
	}
	sayRisks(ctx, c, log, tried, old.Topics, change.Topics)
	if o.DryRun {
		return showDryRun(c, o.Output, "change", name, tried)
	}
	if err := confirmRejections(ctx, c, &o.Confirmation, tried); err != nil {
		return err
	}
	m, err := log.ChangeMeter(ctx, name, change)
	if err != nil {
		return withFlags(err)
	}
	return showRevisions(c, o.Output, &m)
}

// checkReplacement rejects new conditions that share no field with the old ones. They were probably meant as an addition.
func checkReplacement(from, to []string) error {
	if err := query.Check(to, nil); err != nil {
		return cli.FlagFault(err)
	}
	isShared := func(field string) bool {
		return slices.ContainsFunc(to, func(condition string) bool { return query.HasField(condition, field) })
	}
	if len(from) == 0 || len(to) == 0 || slices.ContainsFunc(query.NamesIn(from), isShared) {
		return nil
	}
	var both []string
	for _, condition := range slices.Concat(from, to) {
		both = append(both, "--where", condition)
	}
	return cli.Usagef("nothing has changed, because --where replaces all conditions, and would drop %s. List them all: %s\n"+
		"If the old ones should go, run the command a second time without them", strings.Join(from, " and "), shellwords.Join(both))
}

// change returns the request for the flags.
func (o *changeOptions) change() (change oncelog.MeterChange, err error) {
	// An unset variable in a script must not drop one of several conditions.
	if len(o.where) > 1 && slices.Contains(o.where, "") {
		return change, cli.Usagef("--where '' removes all conditions, so it can't be combined with another one")
	}
	change.Topics = o.listOf("topic", o.topics)
	change.Where = o.listOf("where", o.where)
	change.Aliases = o.listOf("alias", o.aliases)
	if o.flags.Changed("protect") {
		change.Protected = &o.protect
	}
	return change, withFlags(change.Validate())
}

// listOf returns nil for a flag that was left out, and an empty list for an empty text.
func (o *changeOptions) listOf(flag string, items []string) []string {
	if !o.flags.Changed(flag) {
		return nil
	}
	return slices.DeleteFunc(append([]string{}, items...), func(item string) bool { return item == "" })
}

func showRevisions(c *console.Console, output string, m *oncelog.MeterStatus) error {
	if output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(m))
	}
	revisions := m.Revisions
	if revisions == nil {
		revisions = []oncelog.MeterRevision{m.RevisionAt(0)}
	}
	t := c.NewTable("after", "topics", "where", "aliases")
	for _, r := range revisions {
		t.AppendRow([]any{r.After, strings.Join(r.Topics, ", "), strings.Join(r.Where, ", "), strings.Join(r.Aliases, ", ")})
	}
	t.Render()
	if m.Protected {
		c.Print("the meter %s is protected against removal", m.Name)
	} else {
		c.Print("the meter %s isn't protected against removal", m.Name)
	}
	return nil
}

// sayLastChange mentions a meter's revisions if any event after a position was read with an earlier one.
func sayLastChange(c *console.Console, m *oncelog.MeterStatus, position uint64) {
	if len(m.Revisions) == 0 {
		return
	}
	if last := m.Revisions[len(m.Revisions)-1]; last.After >= position {
		c.Say("%s was changed after position %d; this lists its revisions:", m.Name, last.After)
		c.Say("  %s", cli.MeterCommand("change", m.Name))
	}
}
