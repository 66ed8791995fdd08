// Command compare publishes the same workload to an oncelog cluster and a NATS JetStream cluster,
// in turns, and prints the results.
//
// Invariants:
//   - All logs get the same events from the same load generator, which measures them in the
//     same way.
//   - Only one cluster runs at a time, as three processes with a new directory.
//   - A round is valid only if the log acknowledged every event and stored each different
//     event once, unchanged.
//
// It measures publishing and consuming on one machine, without failures or a network. README.md
// describes the limits of this comparison.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

// The exit statuses.
const (
	exitGood = iota
	exitFailed
	exitUsage
)

func main() {
	if len(os.Args) == 3 && os.Args[1] == serveCommand {
		os.Exit(serveNATS(os.Args[2], os.Stdin, os.Stderr))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal stops the clusters. The second signal isn't caught anymore, and ends this
	// process immediately.
	context.AfterFunc(ctx, stop)
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// run runs the command and returns the exit status.
func run(ctx context.Context, args []string, out, errOut io.Writer) int {
	o, err := parse(args, errOut)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return exitGood
	case err != nil:
		_, _ = fmt.Fprintln(errOut, "compare:", err)
		return exitUsage
	}
	c, err := compare(ctx, o, errOut)
	if err == nil {
		err = c.write(out, o.output)
	}
	if err != nil {
		_, _ = fmt.Fprintln(errOut, "compare:", err)
		return exitFailed
	}
	if !c.valid() {
		return exitFailed
	}
	return exitGood
}

// options has the values of the flags.
type options struct {
	workload     string
	events       int64
	singleEvents int64
	duration     time.Duration
	duplicates   float64
	rounds       int
	seed         uint64
	sync         string
	window       int
	binary       string
	earlier      string
	dir          string
	output       string
}

// The values of the flags that select something by name.
const (
	workloadBatch  = "batch"
	workloadSingle = "single"
	workloadMany   = "many"
	workloadPaced  = "paced"
	workloadLone   = "lone"
	// workloadSpread isn't part of workloadAll, because it's a variant of workloadSingle.
	workloadSpread = "spread"
	// workloadConsume isn't part of workloadAll, because it measures reading.
	workloadConsume = "consume"
	// workloadSetup isn't part of workloadAll, because only oncelog does the extra work.
	workloadSetup = "setup"
	workloadAll   = "all"
	syncAlways    = "always"
	syncDefault   = "default"
	outputTable   = "table"
	outputJSON    = "json"
)

// parse parses the command line.
func parse(args []string, errOut io.Writer) (options, error) {
	var o options
	flags := flag.NewFlagSet("compare", flag.ContinueOnError)
	flags.SetOutput(errOut)
	flags.StringVar(&o.workload, "workload", workloadAll,
		"batch, single, many, paced, lone, all of these, spread, consume or setup")
	flags.Int64Var(&o.events, "events", 500_000, "events of the workloads batch, consume and setup, repeats included")
	flags.Int64Var(&o.singleEvents, "single-events", 50_000, "events of the workloads single, spread and many")
	flags.DurationVar(&o.duration, "duration", 5*time.Second, "length of a round of the workloads paced and lone")
	flags.Float64Var(&o.duplicates, "duplicates", 0.3, "share of events that repeat an earlier one")
	flags.IntVar(&o.rounds, "rounds", 3, "rounds of each workload, each through all logs")
	flags.Uint64Var(&o.seed, "seed", 1, "seed of the random events")
	flags.StringVar(&o.sync, "sync", syncAlways, "JetStream's sync_interval: always or default (2 minutes)")
	flags.IntVar(&o.window, "window", 0, "JetStream's unacknowledged messages a connection; 0 tries 256 to 4096")
	flags.StringVar(&o.binary, "binary", "", "oncelog's program (default built from the sources)")
	flags.StringVar(&o.earlier, "earlier", "", "another oncelog program, which takes its turn in each round")
	flags.StringVar(&o.dir, "dir", "",
		"directory for the logs' data, on a disk (default the system's temporary directory)")
	flags.StringVar(&o.output, "output", outputTable, "table or json")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	if flags.NArg() > 0 {
		return o, fmt.Errorf("unexpected argument %q: there are only flags", flags.Arg(0))
	}
	return o, o.validate()
}

func (o options) validate() error {
	for _, f := range []struct {
		name, value string
		allowed     []string
	}{
		{
			"workload", o.workload,
			[]string{
				workloadBatch, workloadSingle, workloadMany, workloadPaced, workloadLone,
				workloadAll, workloadSpread, workloadConsume, workloadSetup,
			},
		},
		{"sync", o.sync, []string{syncAlways, syncDefault}},
		{"output", o.output, []string{outputTable, outputJSON}},
	} {
		if !slices.Contains(f.allowed, f.value) {
			return fmt.Errorf("--%s %q: must be one of %v", f.name, f.value, f.allowed)
		}
	}
	switch {
	case o.events < 1 || o.singleEvents < 1:
		return errors.New("--events and --single-events must be 1 or more")
	case o.duration < time.Millisecond:
		return fmt.Errorf("--duration %s: must be 1ms or more", o.duration)
	case !(o.duplicates >= 0 && o.duplicates < 1):
		return fmt.Errorf("--duplicates %v: must be 0 or more and less than 1", o.duplicates)
	case o.rounds < 1:
		return fmt.Errorf("--rounds %d: must be 1 or more", o.rounds)
	case o.window < 0:
		return fmt.Errorf("--window %d: must be 0 or more", o.window)
	}
	return nil
}
