//go:build long

package benchmarks

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// The rates of one Go worker whose 16 handlers do nothing, on three nodes, in turns with an ordinary backlog of 100,000 jobs.
//
//   - same-date: 100,000 jobs that were postponed until the same date.
//   - dead-endpoint: ordinary jobs of a consumer that also has 100,000 failures with a pause of a day.
func BenchmarkPostponedJobs(b *testing.B) {
	const count = 100_000
	j := &jobs{subject: startSubject(b, nodetest.Program(b), 3)}
	ordinary := func() turnResult { return j.handleAll(b, j.newQueue(b, count), count, succeed) }
	b.Run("same-date", func(b *testing.B) {
		compareSides(b, "due", func() turnResult {
			topic := j.newQueue(b, count)
			date := time.Now().Add(15 * time.Second)
			j.handleAll(b, topic, count, func() error { return oncelog.Postpone(date) })
			require.Positive(b, time.Until(date), "postponing has taken too long")
			time.Sleep(time.Until(date))
			return j.handleAll(b, topic, count, succeed)
		}, "ordinary", ordinary)
	})
	b.Run("dead-endpoint", func(b *testing.B) {
		topic, published := j.newQueue(b, count), count
		j.handleAll(b, topic, count, func() error { return oncelog.RetryAfter(errors.New("connection refused"), 24*time.Hour) })
		compareSides(b, "next-to-failures", func() turnResult {
			j.publishJobs(b, topic, published, published+count)
			published += count
			return j.handleAll(b, topic, count, succeed)
		}, "ordinary", ordinary)
	})
}

// What ten million postponed events (ONCELOG_EVENTS) cost one node, next to the same node before it has postponed them.
// Claims get the same ten ordinary jobs again and again. The bytes include the events. Run it with -benchtime 1x.
func BenchmarkShelf(b *testing.B) {
	count := benchSize(b, eventsVariable, 10*million)
	j := &jobs{subject: startSubject(b, nodetest.Program(b), 1)}
	topic := j.newQueue(b, count)
	measure := func(side string) {
		require.NoError(b, j.Stop(b.Context()))
		bytes := sizeOfDir(b, filepath.Join(j.Nodes()[0].Dir(), "store"))
		begun := time.Now()
		require.NoError(b, j.Start(b.Context()))
		b.ReportMetric(time.Since(begun).Seconds(), "s/start-"+side)
		claims := j.posting(1, 1, "/consumers/"+topic+"/claim", func(dst []byte) []byte { return append(dst, `{"member":"m","limit":10}`...) })
		claims.runFor(b, turnLength(b))
		b.ReportMetric(1000/claims.rate(), "ms/claim-"+side)
		b.ReportMetric(j.peakMiB(b), "MiB-"+side)
		b.ReportMetric(float64(bytes)/float64(count), "B/event-"+side)
		_, err := j.log.SeekConsumer(b.Context(), topic, 0) // ends the claim
		require.NoError(b, err)
	}
	for b.Loop() {
		measure("without")
		j.handleAll(b, topic, count, func() error { return oncelog.Postpone(time.Now().AddDate(0, 1, 0)) })
		j.publishJobs(b, topic, count, count+dueJobs)
		measure("with")
	}
}

func succeed() error { return nil }

// handleAll runs a worker until it has handled a number of jobs, and returns its rate.
func (j *jobs) handleAll(b *testing.B, topic string, count int, handle func() error) turnResult {
	consumer, err := j.log.AwaitConsumer(b.Context(), topic, func(error) {})
	require.NoError(b, err)
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var handled atomic.Int64
	begun := time.Now()
	// The last results must still be reported, so the worker only stops once the nodes have them.
	var took atomic.Int64
	require.NoError(b, consumer.Run(ctx, func(context.Context, client.Delivery) error {
		if handled.Add(1) == int64(count) {
			took.Store(int64(time.Since(begun)))
			time.AfterFunc(time.Second, stop)
		}
		return handle()
	}, client.Concurrency(16)))
	return turnResult{"jobs/s": float64(count) / time.Duration(took.Load()).Seconds()}
}

func sizeOfDir(b *testing.B, dir string) (bytes int64) {
	require.NoError(b, rig.WalkFiles(dir, func(_ string, d fs.DirEntry) error {
		info, err := d.Info()
		if err == nil {
			bytes += info.Size()
		}
		return err
	}))
	return bytes
}
