package measure

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/demo"
)

// ErrVerification means that a check has failed. The report has the details.
var ErrVerification = errors.New("the verification failed")

// NewDemoCommand returns the command "oncelog demo".
func NewDemoCommand(c *console.Console) *cobra.Command {
	o := demo.DefaultOptions()
	var output string
	var checks bool
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Kill a cluster's leader under load, and verify every event",
		Long: `Kill the leader of a cluster under load, and verify that no event is lost.

Three nodes start on free ports and receive events. The demo kills the leader
with kill -9 when you press Enter, or after 5 seconds. After two thirds of the
events, it starts the node again. At the end, it verifies that every node has
each acknowledged event exactly once, and that the sum of their values is exact.
Meanwhile, eight publishers race against limits, and must get exactly what fits.
If a check fails, the exit status is 1.`,
		Example: `  oncelog demo
  oncelog demo --checks --data-dir demo`,
		Args: cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case o.Workload.Events < demo.MinEvents:
				return cli.Usagef("--events %d: must be %d or more", o.Workload.Events, demo.MinEvents)
			case o.Rate < 0:
				return cli.Usagef("--rate %v: must be 0 or more", o.Rate)
			}
			return runDemo(cmd.Context(), c, o, output, checks)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.Dir, "data-dir", "",
		"empty directory for the nodes (default a temporary directory, removed unless the verification fails)")
	flags.Int64Var(&o.Workload.Events, "events", o.Workload.Events, "number of events")
	flags.Float64Var(&o.Rate, "rate", o.Rate, "events per second; 0 for no limit")
	flags.Uint64Var(&o.Workload.Seed, "seed", o.Workload.Seed, "seed of the random events")
	checksVar(flags, &checks)
	cli.OutputVar(flags, &output)
	return cmd
}

func runDemo(ctx context.Context, c *console.Console, o demo.Options, output string, checks bool) (err error) {
	o.Narration = c.Err
	o.BeforeKill = awaitEnter(ctx, c)
	if o.Binary, err = os.Executable(); err != nil {
		return err
	}
	if o.Dir == "" {
		if o.Dir, err = os.MkdirTemp("", "oncelog-demo-"); err != nil {
			return err
		}
		defer func() { err = removeDir(ctx, c, o.Dir, err) }()
	}
	report, err := demo.Run(ctx, o)
	if err != nil {
		return err
	}
	if output == cli.OutputJSON {
		if err := console.WriteJSON(c.Out, report); err != nil {
			return err
		}
	} else {
		showDemo(c, &report, checks)
	}
	if !report.OK() {
		return ErrVerification
	}
	return nil
}

// awaitEnter returns a function that waits a short time for Enter, or nil without a terminal.
func awaitEnter(ctx context.Context, c *console.Console) func(context.Context, string) {
	const patience = 5 * time.Second
	if _, ok := c.Keyboard(ctx); !ok {
		return nil
	}
	return func(ctx context.Context, leader string) {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		c.Say("         press Enter to kill %s, or the demo kills it after 5 s …", leader)
		keys, _ := c.Keyboard(ctx)
		_, _ = bufio.NewReader(keys).ReadString('\n')
	}
}

func showDemo(c *console.Console, r *demo.Report, checks bool) {
	load, verdict := &r.Load, r.Load.Verdict
	c.Print("")
	c.Print("  sent        %13s     stored twice  %6s", console.Number(load.Sent), console.Number(verdict.StoredTwice))
	c.Print("  stored      %13s     lost          %6s", console.Number(load.Stored), console.Number(verdict.Lost))
	c.Print("  duplicates  %13s     longest gap   %6s",
		console.Number(load.Duplicates), fmt.Sprintf("%.0f ms", 1000*r.GapSeconds))
	c.Print("  sum         %13s     wrong sums    %6d", cli.DecimalText(oncelog.Value{Text: r.Sum}), r.WrongSums)
	c.Print("  granted     %13s     overspent     %6s", console.Number(r.Race.Granted), console.Number(r.Race.Overspent))
	c.Print("  refused     %13s     wrong refusals%6s",
		console.Number(r.Race.Refused), console.Number(r.Race.WrongRefusals))
	ShowVerdict(c, verdict, demo.Nodes, checks)
}

// removeDir removes a temporary directory. If something has failed before ctx ended, it prints the
// path instead.
func removeDir(ctx context.Context, c *console.Console, dir string, failed error) error {
	if failed == nil || ctx.Err() != nil {
		return errors.Join(failed, os.RemoveAll(dir))
	}
	c.Say("the nodes' data and output are in %s", dir)
	return failed
}
