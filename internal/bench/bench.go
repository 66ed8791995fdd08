// Package bench measures a whole cluster on one machine: how fast it publishes, forwards and reads
// events. [Cases] lists what it measures. After each case, it checks that the log contains exactly
// what was published.
//
// This is the code of "oncelog bench". The Go benchmarks of single features are in package benchmarks.
package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// Options configures a benchmark.
type Options struct {
	// Binary is the oncelog program that runs the nodes. Version is its version, for the report.
	Binary  string
	Version string
	// Dir is the directory for the nodes' data. The nodes use the data that is already there, so
	// you can measure a large database.
	Dir string
	// Nodes is the number of nodes, 1 to 7.
	Nodes int
	// Events is how many events a case with batches publishes, at least MinEvents. The other cases
	// process a fraction of that, so that each takes about as long.
	Events int64
	// Rounds is how many times to measure each case, at least 1.
	Rounds int
	// Seed determines the events.
	Seed uint64
	// Delay is how long everything that one node sends to another takes to arrive. Clients aren't
	// delayed.
	Delay time.Duration
	// Only lists the names of the cases to measure. If it's empty, Run measures all of [Cases].
	Only []string
	// ProfileDir, if set, is a directory for CPU profiles. They are taken in an extra round that
	// isn't measured.
	ProfileDir string
	// Progress, if set, receives a line for each step.
	Progress io.Writer
}

// MinEvents is the smallest number of events that gives every case something to do.
const MinEvents = 1000

// DefaultOptions returns options for a benchmark that takes about two minutes on two cores. You
// must still set Binary and Dir.
func DefaultOptions() Options {
	return Options{Nodes: 3, Events: 100_000, Rounds: 3, Seed: 1}
}

// Validate returns an error if an option is out of range. Its text begins with the name of the flag
// of "oncelog bench".
func (o Options) Validate() error {
	switch {
	case o.Nodes < 1 || o.Nodes > cluster.MaxNodes:
		return fmt.Errorf("nodes %d: must be 1 to %d", o.Nodes, cluster.MaxNodes)
	case o.Events < MinEvents:
		return fmt.Errorf("events %d: must be %d or more", o.Events, MinEvents)
	case o.Rounds < 1:
		return fmt.Errorf("rounds %d: must be 1 or more", o.Rounds)
	case o.Delay < 0:
		return fmt.Errorf("delay %s: must be 0 or more", o.Delay)
	}
	possible := o.possible()
	for _, name := range o.Only {
		if !slices.ContainsFunc(possible, func(c Case) bool { return c.Name == name }) {
			return fmt.Errorf("only %s: no such case with %d nodes; there are %s", name, o.Nodes, caseNames(possible))
		}
	}
	return nil
}

// possible returns the cases that the number of nodes allows.
func (o Options) possible() []Case {
	return slices.DeleteFunc(Cases(), func(c Case) bool { return o.Nodes == 1 && c.audience == askFollowers })
}

// cases returns the cases to measure, in the order of [Cases].
func (o Options) cases() []Case {
	return slices.DeleteFunc(o.possible(), func(c Case) bool {
		return len(o.Only) > 0 && !slices.Contains(o.Only, c.Name)
	})
}

func caseNames(cases []Case) string {
	names := make([]string, len(cases))
	for i, c := range cases {
		names[i] = c.Name
	}
	return strings.Join(names, ", ")
}

// benchmark measures some cases on one cluster.
type benchmark struct {
	*cluster.Cluster
	options Options
	cases   []Case
	// hasSetup means that the cluster has the schema, the columns and the meters for usage.
	hasSetup bool
	// clients has a client for each combination of nodes, keyed by their URLs.
	clients map[string]*client.Client
	report  Report
}

// Run starts a cluster of processes and measures the cases. Each round measures every case once, so
// that a disturbance of the machine affects all cases. After each case, Run checks the log, and
// returns an error if the case didn't do all of its work.
//
// The case "setup" gets a cluster of its own afterwards, in the subdirectory of that name, because its columns and
// meters would slow down the other cases.
func Run(ctx context.Context, o Options) (Report, error) {
	if err := o.Validate(); err != nil {
		return Report{}, err
	}
	if o.ProfileDir != "" {
		if err := os.MkdirAll(o.ProfileDir, 0o750); err != nil {
			return Report{}, fmt.Errorf("profiles: %w", err)
		}
	}
	bare := &benchmark{options: o, cases: slices.DeleteFunc(o.cases(), isSetup)}
	setup := &benchmark{options: o, cases: []Case{setupCase()}, hasSetup: true}
	if len(bare.cases) == 0 {
		return setup.runOnCluster(ctx)
	}
	report, err := bare.runOnCluster(ctx)
	if err != nil || !slices.ContainsFunc(o.cases(), isSetup) {
		return report, err
	}
	ofSetup, err := setup.runOnCluster(ctx)
	report.Cases = append(report.Cases, ofSetup.Cases...)
	report.Elections += ofSetup.Elections
	return report, err
}

// runOnCluster creates the benchmark's cluster, runs the benchmark, and stops the cluster.
func (b *benchmark) runOnCluster(ctx context.Context) (report Report, err error) {
	o := b.options
	options := cluster.Options{Nodes: o.Nodes, Dir: o.Dir, Links: o.Delay > 0, Pprof: o.ProfileDir != "", SlowHandover: true}
	if b.hasSetup {
		options.Columns = loadgen.UsageColumns()
	}
	if b.hasSetup && o.Dir != "" { // a missing directory must stay an error
		options.Dir = filepath.Join(o.Dir, setupName)
	}
	b.clients = make(map[string]*client.Client)
	if b.Cluster, err = cluster.NewProcesses(o.Binary, options); err != nil {
		return Report{}, err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	err = b.run(ctx)
	return b.report, err
}

func (b *benchmark) close() error {
	for _, c := range b.clients {
		c.Close()
	}
	return b.Cluster.Close()
}

// say writes a line to Options.Progress.
func (b *benchmark) say(format string, args ...any) {
	if b.options.Progress != nil {
		_, _ = fmt.Fprintf(b.options.Progress, format+"\n", args...)
	}
}

// run starts the nodes, warms them up, measures all rounds and completes the report.
func (b *benchmark) run(ctx context.Context) error {
	b.say("starting %d nodes in %s", b.options.Nodes, b.options.Dir)
	if err := b.Start(ctx); err != nil {
		return err
	}
	if err := b.delay(ctx); err != nil {
		return err
	}
	all, err := b.clientOf(b.Targets())
	if err != nil {
		return err
	}
	before, err := all.Stats(ctx, oncelog.Linearizable)
	if err != nil {
		return err
	}
	b.say("warming up, with %d events in the log", before.Unique)
	first := warmUp()
	if b.hasSetup {
		if err := loadgen.SetUpUsage(ctx, all, customersFor(b.options.Events)); err != nil {
			return err
		}
		first = b.cases
	}
	for _, c := range first {
		if _, err := b.measure(ctx, c); err != nil {
			return fmt.Errorf("warm-up: %w", err)
		}
	}
	if err := b.rounds(ctx); err != nil {
		return err
	}
	if b.options.ProfileDir != "" {
		if err := b.profile(ctx); err != nil {
			return fmt.Errorf("profiles: %w", err)
		}
	}
	return b.conclude(ctx, before)
}

// delay delays everything that the nodes send each other by Options.Delay.
func (b *benchmark) delay(ctx context.Context) error {
	if b.options.Delay == 0 {
		return nil
	}
	links, err := b.Links(ctx)
	if err != nil {
		return err
	}
	for _, n := range b.Nodes() {
		links.Delay(n, b.options.Delay)
	}
	return nil
}

// rounds measures all rounds and stores the results in the report.
func (b *benchmark) rounds(ctx context.Context) error {
	results := make([]Result, len(b.cases))
	for round := range b.options.Rounds {
		for i, c := range b.cases {
			r, err := b.measure(ctx, c)
			if err != nil {
				return fmt.Errorf("%s, round %d: %w", c.Name, round+1, err)
			}
			b.say("round %d of %d  %s  %.0f %s/s", round+1, b.options.Rounds, c.Name, r.PerSecond, c.Unit)
			results[i].Case = c
			results[i].Rounds = append(results[i].Rounds, r)
		}
	}
	for i := range results {
		results[i].summarize()
	}
	b.report.Cases = results
	return nil
}

// conclude adds the machine, the options and the log's size to the report.
func (b *benchmark) conclude(ctx context.Context, before oncelog.Stats) error {
	stats, err := b.WaitCaughtUp(ctx)
	if err != nil {
		return err
	}
	r := &b.report
	r.Machine = Machine{
		Cores: runtime.NumCPU(), OS: runtime.GOOS, Arch: runtime.GOARCH,
		Go: runtime.Version(), Oncelog: b.options.Version,
	}
	r.Rounds = b.options.Rounds
	r.Seed = b.options.Seed
	r.Events = b.options.Events
	r.Log = LogSize{EventsBefore: before.Unique, EventsAfter: stats[0].Unique}
	for _, n := range b.Nodes() {
		size, err := sizeOf(n.Dir())
		if err != nil {
			return err
		}
		r.Log.Nodes = append(r.Log.Nodes, NodeSize{Node: n.Name(), Bytes: size})
	}
	return nil
}

// sizeOf returns the total size of the files in a directory. It ignores files that a running node
// removes while sizeOf runs.
func sizeOf(dir string) (bytes int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return ignoreMissing(err)
		}
		info, err := e.Info()
		if err != nil {
			return ignoreMissing(err)
		}
		bytes += info.Size()
		return nil
	})
	return bytes, err
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
