//go:build long

package cluster

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/httpapi/client"
)

// eraseASecret publishes an event with secretMark, erases it, and waits for the purge.
func eraseASecret(tb testing.TB, c *Cluster, log *client.Client) oncelog.Event {
	tb.Helper()
	secret := anEvent(secretTopic, "1")
	secret.Payload = fmt.Appendf(nil, `{"password":%q}`, secretMark)
	receipt, err := log.Publish(tb.Context(), secret)
	require.NoError(tb, err)
	_, err = log.Erase(tb.Context(), oncelog.Erasure{IDs: []uint64{receipt.ID}})
	require.NoError(tb, err)
	c.awaitPurged(tb)
	return secret
}

// The earlier version doesn't notice retries. A single upgraded follower makes all nodes purge them.
func TestRetriesArePurgedNextToAnEarlierVersion(t *testing.T) {
	t.Parallel()
	earlier, ctx := beforeMeters.build(t), t.Context()
	c, err := StartProcesses(ctx, earlier, Options{Timeout: patience, Dir: t.TempDir()})
	require.NoError(t, err)
	closeLater(t, c)
	upgraded := c.nodes[0] // the node that awaitPurged asks
	require.NoError(t, upgraded.Stop(ctx))
	upgraded.spec.binary = nodetest.Program(t)
	require.NoError(t, c.Start(ctx))
	require.NotSame(t, upgraded, c.mustLead(t))
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()

	secret := eraseASecret(t, c, log)
	for _, n := range c.nodes {
		receipt, err := n.Client().Publish(ctx, secret)
		require.NoError(t, err)
		require.Equal(t, oncelog.Duplicate, receipt.Status)
	}
	require.NoError(t, c.Check(ctx), "the digests after the retries")
	pending, err := c.pending(ctx)
	require.NoError(t, err)
	require.Len(t, pending, len(c.nodes))
	c.awaitPurged(t)
	require.NoError(t, c.Check(ctx), "the digests after the purge")
	all, err := log.Erasures(ctx)
	require.NoError(t, err)
	require.Len(t, all.Recent, 1, "the purge isn't listed as a request")

	require.NoError(t, c.Stop(ctx))
	for _, n := range c.nodes {
		require.Empty(t, filesWith(t, n.Dir(), secretMark), n.Name())
	}
	out, err := exec.CommandContext(ctx, earlier, "verify", "--data-dir", upgraded.Dir()).CombinedOutput()
	require.NoError(t, err, "the earlier version must still accept the directory: %s", out)
}

// BenchmarkRepeatAnErasedEvent runs a job that retries an erased event every second for five minutes,
// or ONCELOG_MINUTES, while two clients publish as fast as they can. It compares their speed with that
// before and after the job, counts the purges and the full copies, and reports how long after the job
// the files are clean. Run it with -tags long -benchtime 1x.
func BenchmarkRepeatAnErasedEvent(b *testing.B) {
	minutes, err := strconv.ParseFloat(cmp.Or(os.Getenv(minutesVariable), "5"), 64)
	require.NoError(b, err)
	length, ctx := time.Duration(minutes*float64(time.Minute)), b.Context()
	c, err := StartProcesses(ctx, nodetest.Program(b), Options{Timeout: 5 * time.Minute, Dir: b.TempDir()})
	require.NoError(b, err)
	defer func() { require.NoError(b, c.Close()) }()
	log, err := c.Client()
	require.NoError(b, err)
	defer log.Close()
	require.NoError(b, log.SetRetention(ctx, oncelog.RetentionRule{Topic: "order", MaxEvents: 200_000}))
	secret, orders := eraseASecret(b, c, log), &orders{log: log}
	count := func(text string) (sum float64) {
		for _, n := range c.nodes {
			said, err := n.said(text)
			require.NoError(b, err)
			sum += float64(said)
		}
		return sum
	}

	for b.Loop() {
		before := orders.speed(b, func() { sleep(ctx, length/5) })
		during := orders.speed(b, func() {
			for end := time.Now().Add(length); time.Now().Before(end) && sleep(ctx, time.Second); {
				_, err := log.Publish(ctx, secret)
				require.NoError(b, err)
			}
		})
		ended := time.Now()
		orders.speed(b, func() { c.awaitPurged(b) })
		b.ReportMetric(time.Since(ended).Seconds(), "s/until-clean")
		for _, n := range c.nodes {
			require.Empty(b, filesWith(b, n.Dir(), secretMark), n.Name())
		}
		after := orders.speed(b, func() { sleep(ctx, length/5) })
		b.ReportMetric(before, "events/s-before")
		b.ReportMetric(during, "events/s-during")
		b.ReportMetric(after, "events/s-after")
		b.ReportMetric(100*during/((before+after)/2), "%-of-speed")
		b.ReportMetric(count("purged the erased events from the Raft log")/float64(len(c.nodes)), "purges/node")
		b.ReportMetric(count(snapshotInstalled), "full-copies")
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
