package measure

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/version"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/internal/bench"
)

// NewBenchCommand returns the command "oncelog bench".
func NewBenchCommand(c *console.Console) *cobra.Command {
	o := bench.DefaultOptions()
	var output string
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure the speed of a cluster on this machine",
		Long: `Measure how fast a cluster on this machine publishes, forwards and reads events.

Each node is a process on free ports, and each round runs every case once. The
nodes and the load generator share the machine with other programs, so only
compare results of the same run. After each case, the benchmark verifies the
log, and fails if events are missing or wrong.

The cases:
` + benchCases(),
		Example: `  oncelog bench --rounds 5 --output json
  oncelog bench --only batch,single --events 500000
  oncelog bench --only single,batch --delay 15ms
  oncelog bench --only single --profile-dir /tmp/profiles`,
		Args: cli.MaxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.Validate(); err != nil {
				return cli.FlagFault(err)
			}
			return runBench(cmd.Context(), c, o, output)
		},
	}
	flags := cmd.Flags()
	flags.IntVar(&o.Nodes, "nodes", o.Nodes, "number of nodes, 1 to 7")
	flags.Int64Var(&o.Events, "events", o.Events, "number of events for cases with batches; other cases publish fewer")
	flags.IntVar(&o.Rounds, "rounds", o.Rounds, "number of rounds")
	flags.Uint64Var(&o.Seed, "seed", o.Seed, "seed of the random events")
	flagtype.DurationVar(flags, &o.Delay, "delay", 0,
		"how long messages between nodes take, each way, as if the nodes were far apart")
	flagtype.ListVar(flags, &o.Only, "only", "cases to run (default all)")
	flags.StringVar(&o.Dir, "data-dir", "",
		"directory for the nodes; existing data is kept (default a temporary directory, removed unless a case fails)")
	flags.StringVar(&o.ProfileDir, "profile-dir", "",
		"directory for CPU profiles, which take an additional round (default none)")
	cli.OutputVar(flags, &output)
	return cmd
}

// benchCases lists the cases for the help text.
func benchCases() string {
	var b strings.Builder
	for _, c := range bench.Cases() {
		fmt.Fprintf(&b, "  %-17s %s\n", c.Name, c.About)
	}
	return strings.TrimRight(b.String(), "\n")
}

func runBench(ctx context.Context, c *console.Console, o bench.Options, output string) (err error) {
	if f, ok := c.Err.(*os.File); ok && console.IsTerminal(f) {
		o.Progress = f
	}
	cli.SetGCPercent(cli.LoadGCPercent)
	o.Version = version.Current().Version
	if o.Binary, err = os.Executable(); err != nil {
		return err
	}
	if o.Dir == "" {
		if o.Dir, err = os.MkdirTemp("", "oncelog-bench-"); err != nil {
			return err
		}
		defer func() { err = removeDir(ctx, c, o.Dir, err) }()
	}
	report, err := bench.Run(ctx, o)
	switch {
	case ctx.Err() != nil:
		return errors.New("the benchmark was stopped")
	case err != nil:
		return err
	case output == cli.OutputJSON:
		return console.WriteJSON(c.Out, report)
	}
	report.WriteTable(c.Out)
	return nil
}
