//go:build long

package benchmarks

import (
	"cmp"
	"context"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/sleep"
)

// BenchmarkRepeatAnErasedEvent runs a job that retries an erased event every second for five minutes,
// or ONCELOG_MINUTES, while two clients publish as fast as they can. It compares their speed with that
// before and after the job, counts the purges and the full copies, and reports how long after the job
// the files are clean. Run it with -tags long -benchtime 1x.
func BenchmarkRepeatAnErasedEvent(b *testing.B) {
	minutes, err := strconv.ParseFloat(cmp.Or(os.Getenv(rig.MinutesVariable), "5"), 64)
	require.NoError(b, err)
	length, ctx := time.Duration(minutes*float64(time.Minute)), b.Context()
	c, err := cluster.StartProcesses(ctx, nodetest.Program(b), cluster.Options{Timeout: 5 * time.Minute, Dir: b.TempDir(), SlowHandover: true})
	require.NoError(b, err)
	defer func() { require.NoError(b, c.Close()) }()
	log, err := c.Client()
	require.NoError(b, err)
	defer log.Close()
	require.NoError(b, log.SetRetention(ctx, oncelog.RetentionRule{Topic: "order", MaxEvents: 200_000}))
	secret, orders := rig.EraseASecret(b, c, log), &orders{log: log}
	count := func(text string) (sum float64) {
		for _, n := range c.Nodes() {
			said, err := rig.CountLogged(n, text)
			require.NoError(b, err)
			sum += float64(said)
		}
		return sum
	}

	for b.Loop() {
		before := orders.speed(b, func() { sleep.For(ctx, length/5) })
		during := orders.speed(b, func() {
			for end := time.Now().Add(length); time.Now().Before(end) && sleep.For(ctx, time.Second); {
				_, err := log.Publish(ctx, secret)
				require.NoError(b, err)
			}
		})
		ended := time.Now()
		orders.speed(b, func() { rig.AwaitPurged(b, c) })
		b.ReportMetric(time.Since(ended).Seconds(), "s/until-clean")
		for _, n := range c.Nodes() {
			require.Empty(b, rig.FilesWith(b, n.Dir(), rig.SecretMark), n.Name())
		}
		after := orders.speed(b, func() { sleep.For(ctx, length/5) })
		b.ReportMetric(before, "events/s-before")
		b.ReportMetric(during, "events/s-during")
		b.ReportMetric(after, "events/s-after")
		b.ReportMetric(100*during/((before+after)/2), "%-of-speed")
		b.ReportMetric(count("purged the erased events from the Raft log")/float64(len(c.Nodes())), "purges/node")
		b.ReportMetric(count(rig.SnapshotInstalled), "full-copies")
	}
}

// speed returns how many events per second two clients publish while during runs.
func (o *orders) speed(b *testing.B, during func()) float64 {
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var publishing errgroup.Group
	begin, sent := time.Now(), o.sent.Load()
	for range 2 {
		publishing.Go(func() (err error) {
			for err == nil && ctx.Err() == nil {
				err = o.publish(b.Context(), 100)
			}
			return err
		})
	}
	during()
	stop()
	require.NoError(b, publishing.Wait())
	return float64(o.sent.Load()-sent) / time.Since(begin).Seconds()
}
