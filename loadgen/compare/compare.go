package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// comparison has all results.
type comparison struct {
	Machine   string           `json:"machine"`
	Sync      string           `json:"jetstream_sync"`
	Workloads []workloadResult `json:"workloads"`
}

// workloadResult has the results of one workload.
type workloadResult struct {
	Workload    string  `json:"workload"`
	Events      int64   `json:"events"`
	Duplicates  float64 `json:"duplicates"`
	Payload     int     `json:"payload_bytes"`
	Concurrency int     `json:"concurrency"`
	Batch       int     `json:"batch"`
	Seed        uint64  `json:"seed"`
	// Rate is the target in events per second, if the workload has one.
	Rate float64 `json:"rate,omitempty"`
	// Seconds is the length of a round, if the workload has no fixed number of events. Events is 0 in that case.
	Seconds float64 `json:"seconds,omitempty"`
	// Window is JetStream's window. Trials are the runs that selected it.
	Window int     `json:"jetstream_window,omitempty"`
	Trials []trial `json:"jetstream_trials,omitempty"`
	Rounds []round `json:"rounds"`
	// Ratios compares oncelog with JetStream, and EarlierRatios with the program of --earlier.
	Ratios        *ratios `json:"ratios"`
	EarlierRatios *ratios `json:"earlier_ratios,omitempty"`
}

// trial is a short run of JetStream with one window.
type trial struct {
	Window int `json:"window"`
	round
}

// valid reports whether all rounds are valid.
func (c comparison) valid() bool {
	for _, m := range c.Workloads {
		for _, r := range m.Rounds {
			if !r.valid() {
				return false
			}
		}
	}
	return true
}

// runner runs the rounds.
type runner struct {
	options
	// dir is where invalid rounds leave their data.
	dir      string
	binary   string
	progress io.Writer
}

// compare runs all rounds of all workloads. If a log fails, its round is invalid. If compare
// returns an error, there is no result.
func compare(ctx context.Context, o options, progress io.Writer) (c comparison, err error) {
	g := runner{options: o, binary: o.binary, progress: progress}
	c = comparison{Machine: machine(), Sync: o.sync}
	if g.dir, err = os.MkdirTemp(o.dir, "oncelog-compare-"); err != nil {
		return c, err
	}
	// This has no effect if an invalid round has left its data there.
	defer func() { _ = os.Remove(g.dir) }()
	if g.binary == "" {
		if g.binary, err = buildOncelog(ctx, g.dir); err != nil {
			return c, err
		}
		defer func() { _ = os.Remove(g.binary) }()
	}
	for _, w := range []struct {
		name string
		load func(ctx context.Context) (workloadResult, error)
	}{
		{workloadBatch, g.batch},
		{workloadSingle, g.single},
		{workloadSpread, g.spread},
		{workloadMany, g.many},
		{workloadPaced, g.paced},
		{workloadLone, g.lone},
		{workloadConsume, g.consume},
		{workloadSetup, g.setup},
	} {
		inAll := w.name != workloadConsume && w.name != workloadSpread && w.name != workloadSetup
		if o.workload != w.name && (o.workload != workloadAll || !inAll) {
			continue
		}
		m, err := w.load(ctx)
		if err != nil {
			return c, fmt.Errorf("%s: %w", w.name, err)
		}
		c.Workloads = append(c.Workloads, m)
	}
	return c, nil
}

// batch publishes batches of 1,000 events. JetStream gets as many messages at a time as the window
// allows, on one connection to each server.
func (g runner) batch(ctx context.Context) (workloadResult, error) {
	return g.inBatches(ctx, workloadBatch, g.config(g.events, batchRequests, batchEvents))
}

const batchRequests, batchEvents = 12, 1000

// setup is batch with the usage of 10,000 customers, for which oncelog has a schema, six columns and four meters.
func (g runner) setup(ctx context.Context) (workloadResult, error) {
	cfg := g.config(g.events, batchRequests, batchEvents)
	cfg.Workload = cfg.Workload.UsageOf(10_000)
	return g.inBatches(ctx, workloadSetup, cfg)
}

func (g runner) inBatches(ctx context.Context, name string, cfg loadgen.Config) (workloadResult, error) {
	window, trials, err := g.bestWindow(ctx, cfg)
	if err != nil {
		return workloadResult{}, err
	}
	logs := g.logs(jetStreamOptions{sync: g.sync, conns: replicas, window: window}, client.WithoutJoining())
	m, err := g.compareLogs(ctx, name, cfg, logs)
	m.Window, m.Trials = window, trials
	return m, err
}

// single publishes each event in its own request and waits for the receipt, with 64 concurrent
// requests. With JetStream, each publisher has its own connection.
func (g runner) single(ctx context.Context) (workloadResult, error) {
	return g.eachOnItsOwn(ctx, workloadSingle, client.WithoutJoining())
}

// spread is single with plain HTTP clients, which send to all nodes in turn.
func (g runner) spread(ctx context.Context) (workloadResult, error) {
	return g.eachOnItsOwn(ctx, workloadSpread, client.WithoutJoining(), client.WithoutPreferringLeader())
}

func (g runner) eachOnItsOwn(ctx context.Context, name string, options ...client.Option) (workloadResult, error) {
	const requests = 64
	logs := g.logs(jetStreamOptions{sync: g.sync, conns: requests, window: requests}, options...)
	return g.compareLogs(ctx, name, g.config(g.singleEvents, requests, 1), logs)
}

// many publishes from 256 goroutines of one program. Each publishes one event at a time and waits
// for the receipt. They share one oncelog client, and one connection to each JetStream server.
func (g runner) many(ctx context.Context) (workloadResult, error) {
	const publishers = 256
	logs := g.logs(jetStreamOptions{sync: g.sync, conns: replicas, window: publishers})
	return g.compareLogs(ctx, workloadMany, g.config(g.singleEvents, publishers, 1), logs)
}

// logs returns the logs of a workload, in the order of their turns. The options are for oncelog's client.
func (g runner) logs(o jetStreamOptions, options ...client.Option) []system {
	logs := []system{oncelogOf(nameOncelog, g.binary, options...), jetStreamOf(o)}
	if g.earlier == "" {
		return logs
	}
	return append(logs, oncelogOf(nameEarlier, g.earlier, options...))
}

func (g runner) config(events int64, concurrency, batch int) loadgen.Config {
	cfg := loadgen.DefaultConfig()
	cfg.Workload.Events = events
	cfg.Workload.Duplicates = g.duplicates
	cfg.Workload.Seed = g.seed
	cfg.Concurrency = concurrency
	cfg.Batch = batch
	cfg.Verify = true
	return cfg
}

// bestWindow returns the window with the highest throughput. It tries each window with a quarter of
// the events.
func (g runner) bestWindow(ctx context.Context, cfg loadgen.Config) (best int, trials []trial, err error) {
	if g.window > 0 {
		return g.window, nil, nil
	}
	cfg.Workload.Events = max(cfg.Workload.Events/4, 1)
	var highest float64
	for window := 256; window <= 4096; window *= 2 {
		t := trial{Window: window}
		c := jetStreamOf(jetStreamOptions{sync: g.sync, conns: replicas, window: window})
		if t.round, err = g.runRound(ctx, fmt.Sprintf("trial of the window %d", window), c, 0, cfg); err != nil {
			return 0, nil, err
		}
		trials = append(trials, t)
		if t.valid() && t.EventsPerSecond > highest {
			best, highest = window, t.EventsPerSecond
		}
	}
	if best == 0 {
		return 0, trials, errors.New("jetstream failed with every window")
	}
	return best, trials, nil
}

// compareLogs alternates between the logs, and publishes the workload to one of them at a time.
func (g runner) compareLogs(ctx context.Context, name string, cfg loadgen.Config, logs []system) (workloadResult, error) {
	w := cfg.Workload
	m := workloadResult{
		Workload: name, Events: w.Events, Duplicates: w.Duplicates, Payload: w.PayloadBytes,
		Concurrency: cfg.Concurrency, Batch: cfg.Batch, Seed: w.Seed, Rate: cfg.Rate, Seconds: cfg.Duration.Seconds(),
	}
	for number := 1; number <= g.rounds; number++ {
		for _, c := range logs {
			r, err := g.runRound(ctx, fmt.Sprintf("%s, round %d", name, number), c, number, cfg)
			if err != nil {
				return m, err
			}
			m.Rounds = append(m.Rounds, r)
		}
	}
	m.Ratios = ratiosOf(m.Rounds, nameJetStream)
	m.EarlierRatios = ratiosOf(m.Rounds, nameEarlier)
	return m, nil
}

// runRound runs one round and prints its result. It returns an error only if ctx has ended.
func (g runner) runRound(ctx context.Context, what string, c system, number int, cfg loadgen.Config) (round, error) {
	r := c.run(ctx, g.dir, number, cfg)
	_, _ = fmt.Fprintf(g.progress, "%s: %s\n", what, r)
	return r, context.Cause(ctx)
}

// The names of the logs.
const (
	nameOncelog   = "oncelog"
	nameJetStream = "jetstream"
	nameEarlier   = "earlier"
)

func oncelogOf(name, binary string, options ...client.Option) system {
	return system{name: name, start: func(ctx context.Context, dir string, cfg loadgen.Config) (eventLog, error) {
		return startOncelog(ctx, binary, dir, cfg.Workload.Customers, append(options, client.WithConcurrency(cfg.Concurrency)))
	}}
}

func jetStreamOf(o jetStreamOptions) system {
	return system{name: nameJetStream, start: func(ctx context.Context, dir string, cfg loadgen.Config) (eventLog, error) {
		return startJetStream(ctx, dir, cfg.Concurrency, o)
	}}
}

// machine describes the machine and the versions, because the results depend on them.
func machine() string {
	load := "unknown"
	if text, err := os.ReadFile("/proc/loadavg"); err == nil {
		load, _, _ = strings.Cut(string(text), " ")
	}
	return fmt.Sprintf("%s/%s, %d CPUs, load average %s before; %s; nats-server %s",
		runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), load, runtime.Version(), server.VERSION)
}
