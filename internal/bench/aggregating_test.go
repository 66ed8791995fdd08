package bench

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/loadgen"
)

// The aggregations take turns with parts of the log, which together don't fit into the cache. A part
// is small, so that several aggregations finish during a round, which shows that they make progress.
const scannedParts, partEvents = 8, 50_000

// BenchmarkPublishingNextToAggregations measures how much of its speed publishing keeps while two
// clients send one aggregation after another to the leader. It fails if there is an election.
func BenchmarkPublishingNextToAggregations(b *testing.B) {
	c, err := cluster.StartProcesses(b.Context(), nodetest.Program(b), cluster.Options{Dir: b.TempDir(), SlowHandover: true})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	publishMany(b, c, scannedParts*partEvents)
	leader, err := c.Leader(b.Context())
	require.NoError(b, err)
	term := func() uint64 {
		stats, err := leader.Client().Stats(b.Context(), oncelog.Linearizable)
		require.NoError(b, err)
		return stats.Term
	}
	firstTerm := term()
	for _, load := range []struct{ batch, publishers int }{{1, 1}, {1, 64}, {1000, 8}} {
		b.Run(fmt.Sprintf("batch=%d/publishers=%d", load.batch, load.publishers), func(b *testing.B) {
			for b.Loop() {
				var shares []float64
				var scanned uint64
				const rounds, duration = 3, 2 * time.Second
				for range rounds {
					alone := publishFor(b, c, duration, load.batch, load.publishers)
					scanned += whileAggregating(b, leader, func() {
						shares = append(shares, publishFor(b, c, duration, load.batch, load.publishers)/alone)
					})
				}
				require.Positive(b, scanned, "no aggregation has finished")
				slices.Sort(shares)
				b.ReportMetric(shares[rounds/2], "of-its-speed")
				b.ReportMetric(shares[0], "at-worst")
				b.ReportMetric(float64(scanned)/1e6/(rounds*duration).Seconds(), "M-scanned/s")
			}
		})
	}
	require.Equal(b, firstTerm, term(), "there was an election")
}

// publishFor publishes new events for a while, and returns how many were stored per second.
func publishFor(b *testing.B, c *cluster.Cluster, d time.Duration, batch, publishers int) float64 {
	o := loadgen.DefaultConfig()
	o.Workload.Events, o.Workload.Duplicates, o.Workload.Seed = 0, 0, uint64(time.Now().UnixNano())
	o.Batch, o.Concurrency, o.Duration, o.Verify = batch, publishers, d, false
	log, err := loadgen.Connect(c.Targets(), o.Concurrency)
	require.NoError(b, err)
	defer log.Close()
	load, err := loadgen.New(o, log.Publisher)
	require.NoError(b, err)
	start := time.Now()
	stored := load.Run(b.Context()).Stored
	require.Positive(b, stored)
	return float64(stored) / time.Since(start).Seconds()
}

// whileAggregating calls do while two clients keep a node scanning. It returns how many events the
// finished aggregations have counted.
func whileAggregating(b *testing.B, n *cluster.Node, do func()) uint64 {
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var scanned, started atomic.Uint64
	var clients errgroup.Group
	for range 2 {
		clients.Go(func() error {
			for {
				after := started.Add(1) % scannedParts * partEvents
				totals, err := n.Client().Aggregate(ctx, oncelog.Aggregation{
					Query: oncelog.Query{After: after, Before: after + partEvents + 1, Where: []string{"!absent"}},
					By:    []string{"topic"}, Window: "minute",
				}, oncelog.Linearizable)
				if ctx.Err() != nil {
					return nil
				}
				if err != nil {
					return err
				}
				scanned.Add(totals.Count)
			}
		})
	}
	do()
	stop()
	require.NoError(b, clients.Wait())
	return scanned.Load()
}

// BenchmarkAbandonedQueries measures for how long a node keeps working after eight clients have left
// their searches for a rare source. The kernel counts CPU time in steps of 10 ms.
func BenchmarkAbandonedQueries(b *testing.B) {
	c, err := cluster.StartProcesses(b.Context(), nodetest.Program(b), cluster.Options{Nodes: 1, Dir: b.TempDir()})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	publishMany(b, c, 2_000_000)
	n, err := c.Leader(b.Context())
	require.NoError(b, err)
	for _, target := range []string{
		"events?source=rare", "events?source=rare&limit=10", "events?where=rare&order=timestamp", "aggregate?source=rare",
	} {
		b.Run(target, func(b *testing.B) {
			var longest time.Duration
			for round := 0; b.Loop(); round++ {
				workingTime(b, n)
				// The clients leave during the search for warnings in one round, and after it in the next.
				abandon(b, "http://"+n.Addresses().HTTP+"/"+target, time.Duration(50+round%2*550)*time.Millisecond)
				longest = max(longest, workingTime(b, n))
			}
			b.ReportMetric(float64(longest.Milliseconds()), "ms-at-worst")
		})
	}
}

// abandon sends eight requests, and closes their connections after a while.
func abandon(b *testing.B, url string, after time.Duration) {
	ctx, leave := context.WithTimeout(b.Context(), after)
	defer leave()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	require.NoError(b, err)
	var clients errgroup.Group
	for range 8 {
		clients.Go(func() error {
			response, err := http.DefaultClient.Do(request)
			if err == nil {
				_, err = io.Copy(io.Discard, response.Body)
				_ = response.Body.Close()
			}
			return err
		})
	}
	require.ErrorIs(b, clients.Wait(), context.DeadlineExceeded, "the queries have ended by themselves")
}

// workingTime returns how long it takes until a node is idle: until it uses no CPU time for 30 ms.
func workingTime(b *testing.B, n *cluster.Node) time.Duration {
	begin := time.Now()
	for before, changed := time.Duration(0), begin; ; time.Sleep(2 * time.Millisecond) {
		use, err := useOf(n.PID())
		require.NoError(b, err)
		if use.cpu != before {
			before, changed = use.cpu, time.Now()
		} else if time.Since(changed) > 30*time.Millisecond {
			return changed.Sub(begin)
		}
	}
}
