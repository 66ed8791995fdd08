package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/loadgen"
)

// Case is one thing that a benchmark measures.
type Case struct {
	// Name identifies the case. About describes it.
	Name  string `json:"name"`
	About string `json:"about"`
	// Unit is what PerSecond counts: events or reads.
	Unit string `json:"unit"`

	audience audience
	run      func(context.Context, *trial) (measured, error)
}

// audience selects the nodes that a case sends its requests to.
type audience int

const (
	askAll audience = iota
	askLeader
	askFollowers
)

const (
	unitEvents = "events"
	unitReads  = "reads"
	// connections is the number of concurrent requests in the cases with small requests.
	connections = 64
	// batchSize is the number of events in a batch. batches is the number of concurrent batches.
	batchSize = 1000
	batches   = 16
	// callers is the number of goroutines that share one client.
	callers = 256
)

// Most cases process Options.Events divided by one of these shares.
const (
	singleShare = 10
	aloneShare  = 200
	readShare   = 5
	statsShare  = 10
)

// Cases returns all cases, in the order in which Run measures them.
func Cases() []Case {
	return slices.Concat(publishingCases(), readingCases(), []Case{setupCase()})
}

func publishingCases() []Case {
	single, batch := publishing(connections, 1, singleShare), publishing(batches, batchSize, 1)
	alone := publishing(1, 1, aloneShare)
	return []Case{
		{
			Name: "single", About: "64 concurrent requests with one event each, to all nodes",
			Unit: unitEvents, audience: askAll, run: single,
		},
		{Name: "single-leader", About: "the same, to the leader", Unit: unitEvents, audience: askLeader, run: single},
		{
			Name: "single-followers", About: "the same, to the followers, which forward them",
			Unit: unitEvents, audience: askFollowers, run: single,
		},
		{
			Name: "batch", About: "16 concurrent requests with 1,000 events each, to all nodes",
			Unit: unitEvents, audience: askAll, run: batch,
		},
		{Name: "batch-leader", About: "the same, to the leader", Unit: unitEvents, audience: askLeader, run: batch},
		{
			Name: "batch-followers", About: "the same, to the followers, which forward them",
			Unit: unitEvents, audience: askFollowers, run: batch,
		},
		{
			Name: "alone-leader", About: "one publisher, one event after the other, to the leader",
			Unit: unitEvents, audience: askLeader, run: alone,
		},
		{
			Name: "alone-followers", About: "the same, to the followers, which forward them",
			Unit: unitEvents, audience: askFollowers, run: alone,
		},
		{
			Name: "callers", About: "256 goroutines; the Go client batches their events",
			Unit: unitEvents, audience: askAll, run: calling(),
		},
		{
			Name: "callers-apart", About: "the same, with one request per event",
			Unit: unitEvents, audience: askAll, run: calling(client.WithoutJoining()),
		},
	}
}

func readingCases() []Case {
	fresh, stale := topicReading(oncelog.Linearizable), topicReading(oncelog.Stale)
	return []Case{
		{
			Name: "read-leader", About: "64 concurrent linearizable reads of one event, at the leader",
			Unit: unitReads, audience: askLeader, run: fresh,
		},
		{
			Name: "read-followers", About: "the same, at the followers",
			Unit: unitReads, audience: askFollowers, run: fresh,
		},
		{
			Name: "stale-leader", About: "the same, but stale, at the leader",
			Unit: unitReads, audience: askLeader, run: stale,
		},
		{
			Name: "stale-followers", About: "the same, but stale, at the followers",
			Unit: unitReads, audience: askFollowers, run: stale,
		},
		{
			Name: "stats", About: "64 concurrent linearizable reads of /stats, at all nodes",
			Unit: unitReads, audience: askAll, run: statsReading,
		},
		{
			Name: "scan-raw", About: "reads the whole log as NDJSON, and only counts the lines",
			Unit: unitEvents, audience: askAll, run: rawScanning,
		},
		{Name: "scan", About: "the same, and parses every event", Unit: unitEvents, audience: askAll, run: scanning},
	}
}

const setupName = "setup"

func isSetup(c Case) bool { return c.Name == setupName }

func setupCase() Case {
	return Case{
		Name: setupName, About: "like batch, with a schema, six columns and four meters",
		Unit: unitEvents, audience: askAll, run: publishingUsage,
	}
}

// customersFor returns 10,000, or fewer if their grants would take most of a short benchmark.
func customersFor(events int64) int { return int(min(events, 10_000)) }

func publishingUsage(ctx context.Context, t *trial) (measured, error) {
	cfg := loadgen.DefaultConfig()
	cfg.Concurrency = batches
	cfg.Batch = batchSize
	cfg.Workload = t.workload(1).UsageOf(customersFor(t.events))
	return publish(ctx, cfg, t.client)
}

// warmUp returns the cases that run before the first round. They open the connections, and publish
// the events that the reads need.
func warmUp() []Case {
	return []Case{
		{Name: "batches", audience: askAll, run: publishing(batches, batchSize, 1)},
		{Name: "single events", audience: askAll, run: publishing(connections, 1, singleShare)},
	}
}

// measured is the result of one run of a case, as the load generator saw it.
type measured struct {
	// Round has no LogEvents, no PerSecond, and no use of CPU and memory yet.
	Round
	// published are the events that the log must have received. resentEvents is the number of
	// events in retries.
	published    loadgen.Workload
	resentEvents int64
}

// errIncomplete means that a case didn't do all of its work.
var errIncomplete = errors.New("the case is incomplete")

// publishing returns a case that publishes the given share of the benchmark's events, in batches
// and with concurrent requests.
func publishing(concurrency, batch int, share int64) func(context.Context, *trial) (measured, error) {
	return func(ctx context.Context, t *trial) (measured, error) {
		cfg := loadgen.DefaultConfig()
		cfg.Concurrency = concurrency
		cfg.Batch = batch
		cfg.Workload = t.workload(share)
		return publish(ctx, cfg, t.client)
	}
}

// calling returns a case where many goroutines share one client. Each of them publishes one event
// after another.
func calling(options ...client.Option) func(context.Context, *trial) (measured, error) {
	return func(ctx context.Context, t *trial) (measured, error) {
		c, err := client.New(t.targets, append(options, client.WithConcurrency(callers))...)
		if err != nil {
			return measured{}, err
		}
		defer c.Close()
		cfg := loadgen.DefaultConfig()
		cfg.Concurrency = callers
		cfg.Batch = 1
		cfg.Workload = t.workload(singleShare)
		return publish(ctx, cfg, c)
	}
}

// publish publishes the whole workload of cfg.
func publish(ctx context.Context, cfg loadgen.Config, c *client.Client) (measured, error) {
	load, err := loadgen.New(cfg, c)
	if err != nil {
		return measured{}, err
	}
	r := load.Run(ctx)
	if ctx.Err() != nil {
		return measured{}, context.Cause(ctx)
	}
	if !r.OK() || r.Sent != r.Planned || r.Conflicts > 0 {
		return measured{}, fmt.Errorf("%w: %d of %d events sent, %d not acknowledged, %d conflicts, failed attempts %v",
			errIncomplete, r.Sent, r.Planned, r.Unacked, r.Conflicts, r.Errors)
	}
	return measured{
		Round: Round{
			Count: r.Sent, Seconds: r.ElapsedSeconds, Latency: &r.Latency, Resent: r.Resent, Refused: r.Refused,
		},
		published: cfg.Workload, resentEvents: r.ResentEvents,
	}, nil
}

// topicReading returns a case that reads the first event of each topic in turn, again and again.
func topicReading(c oncelog.Consistency) func(context.Context, *trial) (measured, error) {
	return func(ctx context.Context, t *trial) (measured, error) {
		return t.read(ctx, readShare, loadgen.TopicQuestion(t.client, loadgen.DefaultWorkload().Topics, c))
	}
}

func statsReading(ctx context.Context, t *trial) (measured, error) {
	return t.read(ctx, statsShare, loadgen.StatsQuestion(t.client, t.before.Unique, oncelog.Linearizable))
}

// read makes one read request for each event of the given share.
func (t *trial) read(ctx context.Context, share int64, ask loadgen.Question) (measured, error) {
	resent := t.client.Resent()
	r, err := loadgen.Read(ctx, loadgen.ReadConfig{Requests: t.events / share, Concurrency: connections}, ask)
	if err != nil {
		return measured{}, err
	}
	round := Round{
		Count: r.Requests, Seconds: r.ElapsedSeconds, Latency: &r.Latency, Resent: t.client.Resent() - resent,
	}
	return measured{Round: round}, nil
}

func scanning(ctx context.Context, t *trial) (measured, error) {
	return t.scan(func(n *cluster.Node) (uint64, error) { return loadgen.Scan(ctx, n.Client(), oncelog.Linearizable) })
}

func rawScanning(ctx context.Context, t *trial) (measured, error) {
	return t.scan(func(n *cluster.Node) (uint64, error) { return loadgen.ScanRaw(ctx, n.URL(), oncelog.Linearizable) })
}

// scan reads the whole log from one node, preferably a follower.
func (t *trial) scan(read func(*cluster.Node) (uint64, error)) (measured, error) {
	start := time.Now()
	events, err := read(t.follower())
	if err == nil && events != t.before.Unique {
		err = fmt.Errorf("%w: %d events read of %d", errIncomplete, events, t.before.Unique)
	}
	return measured{Round: Round{Count: int64(events), Seconds: time.Since(start).Seconds()}}, err
}
