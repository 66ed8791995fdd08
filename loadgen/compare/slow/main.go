//go:build linux

// Command slow measures what one slow machine costs a cluster of oncelog or NATS JetStream.
//
// Invariants:
//   - Each measurement has a new cluster of three processes, and only one cluster runs at a time.
//   - A measurement has figures only if its fault took effect, and no node ended.
//   - Its network namespaces have no names, and its processes end with it. So runs don't collide, and
//     even a run that is killed leaves only files behind.
//
// It needs Linux and root, and runs in the repository's root. README.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

func main() {
	if err := run(); err != nil {
		note("slow: %v", err)
		os.Exit(1)
	}
}

// note prints a line about the run's progress.
func note(format string, args ...any) { _, _ = fmt.Fprintf(os.Stderr, format+"\n", args...) }

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if len(os.Args) > 1 && os.Args[1] == goClientCommand {
		return runGoClient(ctx, os.Args[2:])
	}
	b, err := parse(ctx)
	if err != nil {
		return err
	}
	if err := isolate(); err != nil {
		return fmt.Errorf("create a network namespace, which needs root: %w", err)
	}
	if b.out, err = os.MkdirTemp(b.out, "slow-run-"); err != nil {
		return err
	}
	note("The nodes' output, the latencies and the chart go to %s.", b.out)
	var failures []error
	for _, m := range b.modes {
		failures = append(failures, m.run(b, ctx))
	}
	return errors.Join(failures...)
}

// benchmark has the values of the flags.
type benchmark struct {
	modes   []mode
	systems []system
	faults  []fault
	clients []language

	before, after, idle, timeout time.Duration
	chart, out                   string
}

// mode measures and prints one table.
type mode struct {
	name string
	run  func(*benchmark, context.Context) error
}

var modes = []mode{
	{"faults", (*benchmark).measureFaults},
	{"clients", (*benchmark).measureClients},
	{"idle", (*benchmark).measureIdle},
}

func parse(ctx context.Context) (*benchmark, error) {
	b := &benchmark{modes: modes, faults: faults, clients: languages, systems: systems}
	listFlag(&b.modes, "modes", func(m mode) string { return m.name })
	listFlag(&b.systems, "systems", func(s system) string { return s.name })
	listFlag(&b.faults, "faults", func(f fault) string { return f.name })
	listFlag(&b.clients, "clients", func(l language) string { return l.name })
	programs := map[string]*string{
		now:       flag.String("binary", "bin/oncelog", "this version's program"),
		earlier:   flag.String("earlier", os.Getenv("EARLIER_PROGRAM"), "an earlier program (default $EARLIER_PROGRAM)"),
		jetStream: flag.String("nats", "bin/nats-server", "the NATS server"),
	}
	flag.DurationVar(&b.before, "before", 3*time.Second, "how long to measure before a fault")
	flag.DurationVar(&b.after, "after", 25*time.Second, "how long a fault lasts")
	flag.DurationVar(&b.idle, "idle", 20*time.Second, "how long to measure an idle cluster")
	flag.DurationVar(&b.timeout, "timeout", 10*time.Second, "when a write without a response counts as an error")
	flag.StringVar(&b.chart, "chart", "sync50", "the fault that the chart shows")
	flag.StringVar(&b.out, "out", "bin", "where to create the directory for the results")
	flag.Parse()
	switch {
	case flag.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q: there are only flags", flag.Arg(0))
	case min(b.before, b.after, b.idle, b.timeout) < window:
		return nil, fmt.Errorf("--before, --after, --idle and --timeout must be %s or more", window)
	case !slices.ContainsFunc(faults, func(f fault) bool { return f.name == b.chart }):
		return nil, fmt.Errorf("--chart %q: there is no such fault", b.chart)
	}
	for i := range b.systems {
		s := &b.systems[i]
		if s.name == earlier && *programs[earlier] == "" {
			return nil, errors.New("set EARLIER_PROGRAM to an earlier oncelog, or leave it out with --systems now,jetstream")
		}
		if err := s.use(ctx, *programs[s.name]); err != nil {
			return nil, fmt.Errorf("system %s: %w", s.name, err)
		}
	}
	return b, nil
}

// listFlag declares a flag that selects some of a list's items by name.
func listFlag[T any](list *[]T, flagName string, nameOf func(T) string) {
	all := *list
	var names []string
	for _, item := range all {
		names = append(names, nameOf(item))
	}
	flag.Func(flagName, "some of "+strings.Join(names, ",")+" (default all)", func(value string) error {
		*list = nil
		for name := range strings.SplitSeq(value, ",") {
			i := slices.Index(names, name)
			if i < 0 {
				return fmt.Errorf("%q isn't one of %v", name, names)
			}
			*list = append(*list, all[i])
		}
		return nil
	})
}
