//go:build long

package benchmarks

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// eventsToEraseFrom is the variable that changes the size of the benchmark's log.
const eventsToEraseFrom = "ONCELOG_ERASE_EVENTS"

// BenchmarkEraseScattered erases 10,000 random events of 5 million, while a client publishes about
// 2,000 events per second. It reports how long that takes until no node is pending, the most disk
// space that a node needed beyond what it had before, and the longest wait for a receipt, during
// the purge and in the 20 s before it. Run it with -benchtime 1x.
func BenchmarkEraseScattered(b *testing.B) {
	const erased, calm = 10_000, 20 * time.Second
	events, err := strconv.Atoi(cmp.Or(os.Getenv(eventsToEraseFrom), "5000000"))
	require.NoError(b, err)
	ctx := b.Context()
	c, err := cluster.StartProcesses(ctx, nodetest.Program(b), cluster.Options{Timeout: 20 * time.Minute, Dir: b.TempDir(), SlowHandover: true})
	require.NoError(b, err)
	defer func() { require.NoError(b, c.Close()) }()
	log, err := c.Client()
	require.NoError(b, err)
	defer log.Close()
	orders := &orders{log: log}
	var filling errgroup.Group
	filling.SetLimit(4)
	for range events / 1000 {
		filling.Go(func() error { return orders.publish(ctx, 1000) })
	}
	require.NoError(b, filling.Wait())

	for b.Loop() {
		usual := orders.longestWait(b, func() { sleep.For(ctx, calm) })
		before, took := diskUsage(b, c), time.Duration(0)
		var extra int64
		longest := orders.longestWait(b, func() {
			e := oncelog.Erasure{}
			for _, i := range rand.Perm(events)[:erased] {
				e.IDs = append(e.IDs, uint64(i+1))
			}
			begin := time.Now()
			err := c.Await(ctx, "the erasure", func(ctx context.Context) error {
				_, err := c.Nodes()[0].Client().Erase(ctx, e)
				if err != nil {
					b.Log(err)
				}
				return err
			})
			require.NoError(b, err)
			b.ReportMetric(time.Since(begin).Seconds(), "s/response")
			for pending := []string{"all"}; len(pending) > 0 || err != nil; pending, err = rig.PendingPurges(ctx, c) {
				require.Len(b, c.Alive(), len(c.Nodes()))
				for i, now := range diskUsage(b, c) {
					extra = max(extra, now-before[i])
				}
				sleep.For(ctx, 100*time.Millisecond)
			}
			took = time.Since(begin)
		})
		b.ReportMetric(took.Seconds(), "s/purge")
		b.ReportMetric(float64(slices.Max(before))/1e6, "MB-before")
		b.ReportMetric(float64(extra)/1e6, "MB-extra")
		b.ReportMetric(longest.Seconds(), "s/longest-wait")
		b.ReportMetric(usual.Seconds(), "s/longest-wait-before")
	}
}

// orders publishes events whose records have about 200 bytes.
type orders struct {
	log  *client.Client
	sent atomic.Int64
}

func (o *orders) publish(ctx context.Context, n int) error {
	events := make([]oncelog.Event, n)
	for i := range events {
		events[i] = rig.Event("order", fmt.Sprint(o.sent.Add(1)))
		events[i].Payload = fmt.Appendf(nil, `{"user":%d,"card":"%x%x","cents":%d,"note":%q}`,
			rand.N(100_000), rand.Uint64(), rand.Uint64(), rand.N(10_000), strings.Repeat("express ", 10))
	}
	_, err := o.log.PublishBatch(ctx, events)
	return err
}

// longestWait publishes a batch every 10 ms while during runs, and returns the longest time that
// one of them took.
func (o *orders) longestWait(b *testing.B, during func()) (longest time.Duration) {
	ctx, stop := context.WithCancel(b.Context())
	var publishing sync.WaitGroup
	defer stop()
	publishing.Go(func() {
		for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
			begin := time.Now()
			if err := o.publish(b.Context(), 20); err != nil {
				b.Error(err)
			}
			longest = max(longest, time.Since(begin))
		}
	})
	during()
	stop()
	publishing.Wait()
	return longest
}

// diskUsage returns the size of each node's files.
func diskUsage(tb testing.TB, c *cluster.Cluster) []int64 {
	tb.Helper()
	sizes := make([]int64, len(c.Nodes()))
	for i, n := range c.Nodes() {
		require.NoError(tb, rig.WalkFiles(n.Dir(), func(_ string, d fs.DirEntry) error {
			info, err := d.Info()
			if err == nil {
				sizes[i] += info.Size()
			}
			return err
		}))
	}
	return sizes
}
