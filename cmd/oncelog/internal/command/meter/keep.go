package meter

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/preview"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// keepOptions are the flags of meter keep.
type keepOptions struct {
	cli.ClientOptions
	cli.Confirmation
}

func newKeep(c *console.Console) *cobra.Command {
	var o keepOptions
	cmd := o.Command(&cobra.Command{
		Use:   "keep NAME DURATION",
		Short: "Set how long a meter keeps its rows",
		Long: `Set how long a meter keeps a row after its window has ended, or "forever".
Older rows are then removed, but time without a leader doesn't count. This can't
be undone, and a longer duration doesn't bring any rows back.

The command reports how many windows it would remove now. If there are any, or
if counting fails, it asks first. Without a terminal, it then needs --yes. It
never asks for a duration that is at least as long as the current one.`,
		Example: `  oncelog meter keep rpm 6h
  oncelog meter keep usage 2y --dry-run
  oncelog meter keep usage forever`,
		Args:              cli.MaxArgs(2),
		ValidArgsFunction: cli.OnlyFirst(cli.Completion(&o.Targets, meterNames), cobra.ShellCompDirectiveNoFileComp),
	}, func(ctx context.Context, log *client.Client, args []string) error {
		if len(args) < 2 || args[0] == "" || args[1] == "" {
			return cli.Usagef(`give the name of a meter and a duration, as in "oncelog meter keep rpm 6h"`)
		}
		return o.set(ctx, c, log, args[0], args[1])
	})
	cmd.Flags().BoolVar(&o.DryRun, "dry-run", false, "only show how many windows would be removed now")
	cli.YesVar(cmd.Flags(), &o.Yes)
	return cmd
}

func (o *keepOptions) set(ctx context.Context, c *console.Console, log *client.Client, name, text string) error {
	m, err := log.Meter(ctx, name, oncelog.Linearizable)
	if err != nil {
		return err
	}
	plan, err := preview.Keep(ctx, log, &m, text)
	if err != nil {
		return cli.Usagef("%w", err)
	}
	// A deployment must be able to repeat the current duration.
	current, _ := query.ParseDuration(m.Keep) // "" gives 0
	if err := query.CheckKeepMinutes(&m.Meter, text); err != nil && plan.Duration != current {
		return cli.Usagef("%w", err)
	}
	if o.DryRun {
		return o.showDryRun(c, name, plan)
	}
	if plan.Duration > 0 {
		c.Say("%s", c.Wrap(describeKeep(name, plan)))
	}
	if mayRemove := plan.Windows > 0 || plan.Err != nil; plan.Loss && mayRemove {
		if err := o.Confirm(ctx, c, "Removed rows can't be brought back."); err != nil {
			return err
		}
	}
	m, err = log.SetMeterKeep(ctx, name, text)
	if err != nil {
		return err
	}
	sayMeterWarning(c, &m)
	if o.Output == cli.OutputJSON {
		return c.PrintJSON(wire.Encode(&m))
	}
	c.Print("the meter %s now has --keep %s", name, cmp.Or(m.Keep, oncelog.KeepForever))
	return nil
}

func describeKeep(name string, plan preview.KeepPlan) string {
	return fmt.Sprintf("Keeping the rows of %s for %s %s.", name, cli.AgeInWords(plan.Duration), plan.Effect())
}

func (o *keepOptions) showDryRun(c *console.Console, name string, plan preview.KeepPlan) error {
	switch {
	case plan.Err != nil:
		return plan.Err
	case o.Output == cli.OutputJSON:
		return console.WriteJSON(c.Out, map[string]any{"dry_run": true, "meter": name, "windows": plan.Windows, "events": plan.Events})
	case plan.Duration == 0:
		c.Print("No more rows of %s would expire.", name)
	default:
		c.Print("%s", c.Wrap(describeKeep(name, plan)))
	}
	return nil
}

// warnOfAnotherKeep warns if a definition's keep was ignored, because the meter exists.
func warnOfAnotherKeep(c *console.Console, wanted *oncelog.Meter, existing *oncelog.MeterStatus) {
	// Both are valid, and "forever" gives 0, like "".
	want, _ := query.ParseDuration(wanted.Keep)
	has, _ := query.ParseDuration(existing.Keep)
	if wanted.Keep == "" || want == has {
		return
	}
	c.Say("warning: the meter exists, so it still has --keep %s; this changes it:", cmp.Or(existing.Keep, oncelog.KeepForever))
	c.Say("  %s", shellwords.Join([]string{"oncelog", "meter", "keep", wanted.Name, wanted.Keep}))
}
