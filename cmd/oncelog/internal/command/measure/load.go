package measure

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// loadOptions are the flags of load.
type loadOptions struct {
	loadgen.Config
	targets cli.Targets
	checks  bool
	output  string
	asking  cli.Confirmation
}

// NewLoadCommand returns the command "oncelog load".
func NewLoadCommand(c *console.Console) *cobra.Command {
	o := loadOptions{Config: loadgen.DefaultConfig()}
	cmd := &cobra.Command{
		Use:   "load",
		Short: "Publish random events and measure the speed",
		Long: `Publish random events, measure the speed, and verify the result with --verify.

The same seed generates the same events. If you run the command again on the
same log, all events are duplicates.

If a meter or a consumer reads real events in one of the default topics, the
command asks first, unless you set --topics.`,
		Example: `  oncelog load --targets http://127.0.0.1:8080,http://127.0.0.1:8081,http://127.0.0.1:8082 --verify
  oncelog load --rate 1000 --duration 1m --events 0 --seed 2`,
		Args: cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("topics") { // Topics that someone has named are taken at their word.
				o.asking.Yes = true
			}
			return runLoad(cmd.Context(), c, o)
		},
	}
	flags, w := cmd.Flags(), &o.Workload
	o.targets.Declare(flags)
	flags.Int64Var(&w.Events, "events", w.Events, "number of events, including duplicates; 0 for no limit")
	flags.Float64Var(&w.Duplicates, "duplicates", w.Duplicates,
		"share of events that repeat an earlier event, from 0 to less than 1")
	flagtype.ListVar(flags, &w.Topics, "topics", "topics of the events")
	flags.IntVar(&w.PayloadBytes, "payload-bytes", w.PayloadBytes, "size of each payload in bytes")
	flags.Uint64Var(&w.Seed, "seed", w.Seed, "seed of the random events")
	flags.IntVar(&o.Concurrency, "concurrency", o.Concurrency, "number of concurrent requests")
	flags.IntVar(&o.Batch, "batch", o.Batch, "number of events per request")
	flags.Float64Var(&o.Rate, "rate", o.Rate, "events per second; 0 for no limit")
	flagtype.DurationVar(flags, &o.Duration, "duration", o.Duration, "stop after this time, such as 30s")
	flags.BoolVar(&o.Verify, "verify", o.Verify,
		"verify that every target has all events; if not, the exit status is 1")
	flagtype.DurationVar(flags, &o.Settle, "settle", o.Settle,
		"how long --verify waits for all targets to apply the same events")
	cli.YesVar(flags, &o.asking.Yes)
	checksVar(flags, &o.checks)
	cli.OutputVar(flags, &o.output)
	return cmd
}

func runLoad(ctx context.Context, c *console.Console, o loadOptions) error {
	if err := o.Validate(); err != nil {
		return cli.FlagFault(err)
	}
	cli.SetGCPercent(cli.LoadGCPercent)
	log, err := connect(o.targets, o.Concurrency)
	if err != nil {
		return err
	}
	defer log.Close()
	if f, ok := c.Err.(*os.File); ok {
		o.Progress = loadgen.ProgressTo(f)
	}
	load, err := loadgen.New(o.Config, log.Publisher)
	if err != nil {
		return err
	}
	if err := o.targets.CheckRunning(ctx); err != nil {
		return err
	}
	if err := o.confirm(ctx, c); err != nil {
		return err
	}
	report, err := publishLoad(ctx, load, o, log.Nodes)
	if err != nil {
		return err
	}
	if o.output == cli.OutputJSON {
		if err := console.WriteJSON(c.Out, report); err != nil {
			return err
		}
	} else {
		ShowLoad(c, &report)
		if report.Verdict != nil {
			ShowVerdict(c, report.Verdict, len(log.Nodes), o.checks)
		}
	}
	if !report.OK() {
		return errLoad(report)
	}
	return nil
}

// confirm asks before the load reaches real totals. It has its own client, so that the report doesn't count its retries.
func (o *loadOptions) confirm(ctx context.Context, c *console.Console) error {
	log, err := o.targets.Open(client.WithTimeout(o.Patience))
	if err != nil {
		return err
	}
	defer log.Close()
	return o.asking.ConfirmMadeUp(ctx, c, log, cli.MadeUp{Topics: o.Workload.Topics, Includes: loadgen.IsGenerated})
}

// publishLoad runs the load and verifies it if requested.
func publishLoad(
	ctx context.Context, load *loadgen.Load, o loadOptions, nodes []loadgen.Node,
) (report loadgen.Report, err error) {
	var baseline oncelog.Stats
	if o.Verify {
		if baseline, err = baselineOf(ctx, nodes); err != nil {
			return report, err
		}
	}
	report = load.Run(ctx)
	if !o.Verify || ctx.Err() != nil {
		return report, nil
	}
	verdict, err := load.Verify(ctx, nodes, baseline, report)
	report.Verdict = &verdict
	return report, err
}

// baselineOf has a timeout, so that the load doesn't wait for nodes that are down.
func baselineOf(ctx context.Context, nodes []loadgen.Node) (oncelog.Stats, error) {
	const timeout = 10 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return loadgen.Baseline(ctx, nodes)
}

// errLoad returns the error for a report that isn't OK.
func errLoad(r loadgen.Report) error {
	switch {
	case r.Verdict != nil && !r.Verdict.OK:
		return ErrVerification
	case r.Ended == loadgen.Canceled:
		return errors.New("the load was stopped")
	}
	return errors.New("not every event was acknowledged")
}

// connect returns clients for a load or a verification. The caller closes them.
func connect(t cli.Targets, concurrency int) (*loadgen.Targets, error) {
	identity, err := t.ClientOptions()
	if err != nil {
		return nil, err
	}
	log, err := loadgen.Connect(t.URLs(), concurrency, identity...)
	if err != nil {
		return nil, t.Invalid(err)
	}
	return log, nil
}
