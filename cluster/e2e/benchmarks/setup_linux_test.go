//go:build long

package benchmarks

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/loadgen"
)

// setupCase is a load of BenchmarkSetup.
type setupCase struct {
	name string
	// isBare leaves out the schema, the columns and the meters.
	isBare bool
	// events is the size of a turn.
	customers, events, batch, concurrency int
	limits                                oncelog.Limits
}

// One node with a schema, six columns and four meters, next to one of the last release. Both get the same events in
// turns, without duplicates. Their CPU time includes what they do between their turns.
func BenchmarkSetup(b *testing.B) {
	limits := oncelog.Limits{"requests": plenty, "allowance": "0", "wallet": "0"}
	for _, c := range []setupCase{
		{name: "batches", customers: manyCustomers, events: 100_000, batch: batchEvents, concurrency: batchers},
		{name: "million", customers: million, events: 100_000, batch: batchEvents, concurrency: batchers},
		{name: "limits", customers: manyCustomers, events: 10_000, batch: 1, concurrency: callers, limits: limits},
		{name: "bare", customers: manyCustomers, events: 100_000, batch: batchEvents, concurrency: batchers, isBare: true},
	} {
		b.Run(c.name, c.compare)
	}
}

func (c setupCase) compare(b *testing.B) {
	now, earlier := c.start(b, nodetest.Program(b)), c.start(b, earlierProgram(b))
	both := []*subject{now, earlier}
	round := func(events int) {
		w := loadgen.DefaultWorkload().UsageOf(c.customers)
		w.Events = int64(events)
		w.Duplicates = 0
		w.Seed = uint64(now.sent.Add(w.Events)) // so that each round has other customers
		for _, s := range both {
			c.publish(b, s, w)
		}
		slices.Reverse(both)
	}
	round(max(c.events, c.customers))
	nowBefore, earlierBefore := cpuSeconds(b, now.Cluster), cpuSeconds(b, earlier.Cluster)
	for b.Loop() {
		round(c.events)
	}
	nowCPU, earlierCPU := cpuSeconds(b, now.Cluster)-nowBefore, cpuSeconds(b, earlier.Cluster)-earlierBefore
	b.ReportMetric(nowCPU*1e6/float64(b.N*c.events), "now-cpu-µs/event")
	b.ReportMetric(earlierCPU*1e6/float64(b.N*c.events), "earlier-cpu-µs/event")
	b.ReportMetric(nowCPU/earlierCPU, "now/earlier")
	b.ReportMetric(now.peakMiB(b), "now-MiB-peak")
	b.ReportMetric(earlier.peakMiB(b), "earlier-MiB-peak")
}

func (c setupCase) start(b *testing.B, program string) *subject {
	options := cluster.Options{Nodes: benchSize(b, nodesVariable, 1), Timeout: rig.Patience, Dir: b.TempDir(), Pprof: true}
	if c.isBare {
		return startSubjectWith(b, program, options)
	}
	options.Columns = loadgen.UsageColumns()
	s := startSubjectWith(b, program, options)
	b.Logf("%s serves its profiles at %s", program, s.Nodes()[0].Addresses().Pprof)
	require.NoError(b, loadgen.SetUpUsage(b.Context(), s.log, c.customers))
	return s
}

func (c setupCase) publish(b *testing.B, s *subject, w loadgen.Workload) {
	log, err := s.Client(client.WithoutJoining(), client.WithConcurrency(c.concurrency))
	require.NoError(b, err)
	defer log.Close()
	cfg := loadgen.DefaultConfig()
	cfg.Workload = w
	cfg.Batch = c.batch
	cfg.Concurrency = c.concurrency
	load, err := loadgen.New(cfg, limitingClient{log, c.limits})
	require.NoError(b, err)
	report := load.Run(b.Context())
	require.Equal(b, w.Events, report.Stored+report.Duplicates, report.Errors)
	require.LessOrEqual(b, report.Duplicates, report.ResentEvents, "only retries after a timeout are duplicates")
}

// limitingClient adds limits to single events.
type limitingClient struct {
	*client.Client
	limits oncelog.Limits
}

func (c limitingClient) Publish(ctx context.Context, e oncelog.Event) (oncelog.Receipt, error) {
	e.Limits = c.limits
	return c.Client.Publish(ctx, e)
}
