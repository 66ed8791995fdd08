package meter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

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
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// NewCommand returns the command "oncelog meter".
func NewCommand(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	cmd := cli.Parent(&cobra.Command{
		Use:   "meter",
		Short: "Keep totals and balances, and enforce limits",
		Long: `Keep totals and balances that are always ready, and enforce limits.

A meter is an aggregation that the cluster keeps up to date. Reading a
customer's total takes the same time however many events there are, and neither
retention nor an erasure lowers it. An event that is published with --limit is
refused if it would take its total above that limit.

A meter with --grants keeps a balance for each customer: allowances that expire,
and credit that doesn't. A limit on it is the overdraft, so 0 means prepaid.

Without a command, it lists the meters. Their refused holds are counted since
the start of the node that responds.`,
		Example: `  oncelog meter create tokens --topic usage --sum tokens --by customer
  oncelog publish -t usage --limit tokens=5000 '{"customer":"acme","tokens":12}'
  oncelog meter show tokens --where customer=acme`,
	}, newCreate(c), newShow(c), newStatement(c), newHistory(c),
		newChange(c), newKeep(c), newThresholds(c), newForget(c), newRemove(c))
	cmd.SetFlagErrorFunc(explainPercentileFlag)
	return q.Command(cmd, func(ctx context.Context, log *client.Client, _ []string) error {
		all, err := log.Meters(ctx, oncelog.Linearizable)
		if err != nil {
			return err
		}
		return showMeters(c, q.Output, all)
	})
}

func explainPercentileFlag(cmd *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if ok && oncelog.FunctionKind(unknown.GetSpecifiedName()).IsPercentile() {
		return cli.Usagef(`meters don't keep percentiles; use "oncelog aggregate --%s"`, unknown.GetSpecifiedName())
	}
	return cli.FlagError(cmd, err)
}

func showMeters(c *console.Console, output string, all []oncelog.MeterStatus) error {
	if output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(all))
	}
	if len(all) == 0 {
		c.Print(`There are no meters. "oncelog meter create" creates one.`)
		return nil
	}
	t := c.NewTable("meter", "state", "rows", "refused", "counts")
	for i := range all {
		m := &all[i]
		counts := definitionText(&m.Meter)
		if m.IsBalance() {
			counts += fmt.Sprintf(", after %d", m.CountsAfter)
		}
		var rows any = "?"
		if m.Rows != nil {
			rows = console.Number(*m.Rows)
		}
		state := meterState(m)
		if m.Protected {
			state += ", protected"
		}
		t.AppendRow([]any{m.Name, state, rows, refusalsText(m), counts})
	}
	t.Render()
	for i := range all {
		// A terminal would cut them off in the table.
		if !all[i].Thresholds.IsZero() {
			c.Say("%s", c.Wrap(all[i].Name+" stores "+thresholdsText(all[i].Thresholds)))
		}
		sayOldRules(c, &all[i])
		sayLastChange(c, &all[i], 0)
		sayWhatABalanceLacks(c, &all[i])
		sayMeterWarning(c, &all[i])
		if all[i].RowsOutdated {
			c.Say("%s", c.Wrap(all[i].Name+" has changed since its rows were counted, so their number may be out of date"))
		}
	}
	return nil
}

func sayMeterWarning(c *console.Console, m *oncelog.MeterStatus) {
	if m.Warning != "" {
		c.Say("%s", c.Wrap("warning: "+m.Warning))
	}
}

func meterState(m *oncelog.MeterStatus) string {
	switch {
	case m.Ready && m.Paused:
		return "keep paused"
	case m.Ready:
		return "ready"
	case m.Failure != "":
		return "failed"
	}
	return fmt.Sprintf("counting, %d%%", percentExamined(m))
}

func sayWhatABalanceLacks(c *console.Console, m *oncelog.MeterStatus) {
	switch {
	case m.Failure != "":
		c.Say("%s", c.Wrap(whyNotReady(m).Error()))
	case m.IsBalance() && !m.Statements:
		c.Say("%s", c.Wrap(m.Name+" has the refund rule of version 0.5.0, and no statements. "+
			"This builds a balance to replace it:"))
		c.Say("  %s", shellwords.RebuildBalance(m, m.Name+"2"))
		if m.Revisions != nil {
			c.Say("%s", c.Wrap("the amounts can differ, because that reads all events with the last revision"))
		}
		sayHowToSetThresholds(c, m.Name+"2", m.Thresholds)
	}
}

// readyMeter returns a meter whose rows can be read. A read of any other would be retried until its timeout.
func readyMeter(ctx context.Context, log *client.Client, name string, c oncelog.Consistency) (oncelog.MeterStatus, error) {
	m, err := log.Meter(ctx, name, c)
	if err != nil {
		return m, err
	}
	if !m.Ready {
		return m, whyNotReady(&m)
	}
	return m, nil
}

func whyNotReady(m *oncelog.MeterStatus) error {
	if m.Failure != "" {
		return errors.New(m.Failure)
	}
	return fmt.Errorf("the meter %s is still counting earlier events (%d%% done); try again later",
		m.Name, percentExamined(m))
}

func refusalsText(m *oncelog.MeterStatus) any {
	switch events, holds := english.Count(m.Refused, "event"), english.Count(m.RefusedHolds, "hold"); {
	case m.RefusedHolds == 0:
		return console.Number(m.Refused)
	case m.Refused == 0:
		return holds
	default:
		return events + ", " + holds
	}
}

func percentExamined(m *oncelog.MeterStatus) uint64 {
	return 100 * (m.Examined - m.CountsAfter) / max(m.Earlier-m.CountsAfter, 1)
}

// definitionText describes a meter, as in "tokens in usage by customer per month".
func definitionText(m *oncelog.Meter) string {
	text := cmp.Or(m.Sum, "events")
	for _, f := range m.Also.List() {
		text += ", " + f.String()
	}
	text += " in " + strings.Join(m.Topics, ", ")
	if len(m.By) > 0 {
		text += " by " + strings.Join(m.By, ", ")
	}
	if m.Window != "" {
		text += " per " + m.Window
	}
	if m.Window != "" && m.Zone != "UTC" {
		text += " (" + m.Zone + ")"
	}
	if m.Keep != "" {
		text += ", kept for " + m.Keep
	}
	if m.IsBalance() {
		text += ", paid from " + m.Grants
	}
	if len(m.Where) > 0 {
		text += " where " + strings.Join(m.Where, ", ")
	}
	if len(m.Aliases) > 0 {
		text += ", alias " + strings.Join(m.Aliases, ", ")
	}
	return text
}

// meterCommand completes a command whose argument is the name of a meter.
func meterCommand(
	q *cli.ClientOptions, cmd *cobra.Command, run func(ctx context.Context, log *client.Client, name string) error,
	moreFormats ...string,
) *cobra.Command {
	cmd.Args = cli.MaxArgs(1)
	cmd.PreRunE = cli.RejectEmpty
	cmd.ValidArgsFunction = cli.OnlyFirst(cli.Completion(&q.Targets, meterNames), cobra.ShellCompDirectiveNoFileComp)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 || args[0] == "" {
			return cli.Usagef(`give the name of the meter; "oncelog meter" lists the meters`)
		}
		return q.Run(cmd.Context(), func(ctx context.Context, log *client.Client) error {
			return run(ctx, log, args[0])
		})
	}
	q.Declare(cmd.Flags(), moreFormats...)
	return cmd
}

func meterNames(ctx context.Context, log *client.Client) ([]string, error) {
	all, err := log.Meters(ctx, oncelog.Stale)
	return cli.NamesOf(all, func(m oncelog.MeterStatus) string { return m.Name }), err
}

func newCreate(c *console.Console) *cobra.Command {
	var q cli.ClientOptions
	var m oncelog.Meter
	var after string
	var ask cli.Confirmation
	var sum flagtype.Single
	cmd := meterCommand(&q, &cobra.Command{
		Use:   "create NAME",
		Short: "Create a meter, and wait until it has counted the stored events",
		Long: `Create a meter, and wait until it has counted the events that are already stored.
Publishing continues in the meantime. If you stop waiting, the cluster continues
to count.

Creating the same meter again does nothing, even after "oncelog meter change".
Its functions, groups and windows can't change, so check them with --dry-run
first. To see the totals, use "oncelog aggregate". There, list the fields of
--also-sum in --sum, and leave out --alias, --keep and --grants.

Limits, holds and --top use the one field of --sum. For up to 8 more columns in
the same rows, add --also-sum, --min, --max, --avg and --last.

With --keep, a row is removed that long after its window has ended. Windows
below an hour need it. To change it later, use "oncelog meter keep".

With --grants, the meter keeps balances, and only counts the events from now on.
Create it before the first grant. A grant has the fields of --sum and --by, and
"expires": a time for an allowance, or "never" for credit. A balance rejects
usage that it can't count, so the command asks first if recent events lack its
fields.

With --after, a balance is built from the stored events instead. That brings a
removed balance back, or replaces one without a pause. Use the position that
"oncelog meter" shows for the old one, or earlier usage becomes a debt.`,
		Example: `  oncelog meter create tokens -t usage --sum tokens --by customer --window month
  oncelog meter create usage -t call --sum usd --also-sum input,output --max ms
  oncelog meter create errors -t 'http.*' --where 'status>=500' --window hour
  oncelog meter create rpm -t call --by customer --window minute --keep 2h
  oncelog meter create wallet -t usage --sum usd --by customer --grants grant
  oncelog meter create wallet2 -t usage --sum usd --by customer --grants grant \
    --after 0`,
	}, func(ctx context.Context, log *client.Client, name string) error {
		m.Name = name
		if err := sum.Check(); err != nil {
			return cli.Usagef("%w; for more sums, use --also-sum", err)
		}
		if after != "" {
			position, err := strconv.ParseUint(strings.ReplaceAll(after, ",", ""), 10, 64) // as tables print it
			if err != nil {
				return cli.Usagef("--after %q: must be the id of an event, or 0", after)
			}
			m.After = &position
		}
		if err := checkFlags(ctx, log, &m); err != nil {
			return err
		}
		tried, err := preview.EvenIfOutdated(log.PreviewMeter(ctx, m))
		if err != nil {
			return withFlags(err)
		}
		sayRisks(ctx, c, log, tried, nil, m.Topics)
		if ask.DryRun {
			return showDryRun(c, q.Output, "create", name, tried)
		}
		if err := confirmRejections(ctx, c, &ask, tried); err != nil {
			return err
		}
		return createMeter(ctx, c, log, &m, q.Output)
	})
	flags := cmd.Flags()
	definitions.DeclareMeter(flags, &m)
	ask.Declare(flags)
	sum.Wrap(flags.Lookup("sum"))
	flags.StringVar(&after, "after", "", "with --grants: count the stored events after this `position`; 0 for all")
	_ = cmd.RegisterFlagCompletionFunc("topic", cli.Completion(&q.Targets, cli.TopicNames)) // the flag exists
	return cmd
}

// checkFlags returns a usage error for a mistake in the flags. A likely mistake is accepted if the meter exists,
// so that a deployment can repeat it.
func checkFlags(ctx context.Context, log *client.Client, m *oncelog.Meter) error {
	if len(m.Topics) == 0 {
		return cli.Usagef("give the topics to count with --topic, or --topic '*' for all")
	}
	if _, err := meter.Define(m); err != nil { // A wrong syntax needs no node.
		return withFlags(err)
	}
	mistake := cmp.Or(checkSum(m.Sum), query.CheckKeepMinutes(m, m.Keep))
	if mistake == nil {
		return nil
	}
	_, err := log.Meter(ctx, m.Name, oncelog.Linearizable)
	if errors.Is(err, oncelog.ErrNotFound) {
		return cli.FlagFault(mistake)
	}
	return err
}

// checkSum rejects a list of fields, as "oncelog aggregate" takes it. A pointer is taken at its word.
func checkSum(field string) error {
	if !strings.Contains(field, ",") || strings.HasPrefix(field, "/") {
		return nil
	}
	const detail = "takes one field; for more sums, use --also-sum, and for a name with a comma, a pointer such as /payload/a,b"
	return &query.Error{Parameter: "sum", Value: field, Detail: detail}
}

func createMeter(ctx context.Context, c *console.Console, log *client.Client, m *oncelog.Meter, output string) error {
	// The command has its own warnings, which name commands instead of requests.
	status, err := log.CreateMeter(client.OnWarning(ctx, func(oncelog.Warning) {}), *m)
	if err != nil {
		return withFlags(err)
	}
	warnOfAnotherKeep(c, m, &status)
	sayMeterWarning(c, &status)
	if !status.Ready {
		told := time.Now()
		status, err = log.AwaitMeter(ctx, m.Name, func(now oncelog.MeterStatus) {
			if time.Since(told) >= cli.ProgressInterval {
				told = time.Now()
				c.Say("examined %s of %s (%d%%)",
					console.Number(now.Examined), english.Count(now.Earlier, "event"), percentExamined(&now))
			}
		})
	}
	if status.Failure != "" {
		return whyNotReady(&status)
	}
	if err != nil {
		return fmt.Errorf(`the meter exists, and "oncelog meter" shows when it's ready: %w`, err)
	}
	if output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(&status))
	}
	c.Print("the meter %s is ready", m.Name)
	sayMeterNotes(c, &status.Meter, &oncelog.Totals{
		Skipped: status.Skipped, Removed: status.Removed, Erased: status.Erased,
	}, pointerTo(ctx, log, oncelog.Linearizable))
	sayWhatABalanceLacks(c, &status)
	sayLastChange(c, &status, 0)
	return nil
}
