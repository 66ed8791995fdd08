//go:build long

package benchmarks

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node"
)

const (
	// Every expiringShare-th event is in expiringTopic. That is too little for the store to shrink the blocks.
	expiringTopic, expiringShare = "signup", 4
	// logDays is how many days the log covers. A day's removal is that share of the topic.
	logDays = 50
)

// BenchmarkDailyRound measures the purge of what retention has removed, on three nodes with 10 million events of mixed
// topics (ONCELOG_EVENTS). The nodes run in this process, because only those can share a test clock.
//
// bytes-ratio compares what a day's round writes with the same removal in a log a tenth the size. rate-ratio compares the rate
// of four publishers of batches during a day's round with their rate before and after it, and is the median of the turns.
// first-rate-ratio is for the first round, which covers half the log. ms/total is the mean time of a sum over a kept topic
// without publishers, and ms/total-in-round is the same during a day's round. Run at most 20 turns.
func BenchmarkDailyRound(b *testing.B) {
	events := benchSize(b, eventsVariable, 10_000_000)
	perDay := events / expiringShare / logDays

	small := startExpiringLog(b, events/10)
	small.awaitRound(func() { small.remove(small.kept / 2) })
	smallBytes := small.bytesOfRound(perDay)
	require.NoError(b, small.Close())

	large := startExpiringLog(b, events)
	firstRatio, firstTook := large.rateDuringRound(func() { large.remove(large.kept / 2) })
	largeBytes := large.bytesOfRound(perDay)
	large.remove(perDay)
	calmTotal := large.timeOfTotals(large.calm)
	totalInRound := large.timeOfTotals(func() { large.awaitRound(large.passDay) })
	var ratios, seconds []float64
	for b.Loop() {
		large.remove(perDay)
		ratio, took := large.rateDuringRound(large.passDay)
		ratios, seconds = append(ratios, ratio), append(seconds, took.Seconds())
	}
	slices.Sort(ratios)
	slices.Sort(seconds)
	b.ReportMetric(largeBytes/1e6, "MB/round")
	b.ReportMetric(largeBytes/smallBytes, "bytes-ratio")
	b.ReportMetric(ratios[len(ratios)/2], "rate-ratio")
	b.ReportMetric(ratios[0], "rate-ratio-min")
	b.ReportMetric(seconds[len(seconds)/2], "s/round")
	b.ReportMetric(firstRatio, "first-rate-ratio")
	b.ReportMetric(firstTook.Seconds(), "s/first-round")
	b.ReportMetric(calmTotal.Seconds()*1000, "ms/total")
	b.ReportMetric(totalInRound.Seconds()*1000, "ms/total-in-round")
}

// expiringLog is a cluster on a test clock.
type expiringLog struct {
	*cluster.Cluster
	b     *testing.B
	log   *client.Client
	clock *node.TestClock
	// kept is how many events expiringTopic has, and rounds how many rounds each node has completed.
	kept, rounds int
	// sent numbers the events, and stored counts those with a receipt.
	sent, stored atomic.Int64
}

func startExpiringLog(b *testing.B, events int) *expiringLog {
	clock, err := node.NewTestClock(time.Now())
	require.NoError(b, err)
	c, err := cluster.StartInProcess(b.Context(), cluster.Options{
		Dir: b.TempDir(), Timeout: 20 * time.Minute, RaftProfile: node.RaftSlow,
		Configure: func(c *node.Config) {
			c.TestClock = clock
			c.Temporary = os.Mkdir(c.DataDir, 0o700) == nil
		},
	})
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, c.Close()) })
	log, err := c.Client()
	require.NoError(b, err)
	b.Cleanup(log.Close)
	l := &expiringLog{Cluster: c, b: b, log: log, clock: clock, kept: events / expiringShare}
	var filling errgroup.Group
	filling.SetLimit(4)
	for range events / batchEvents {
		filling.Go(func() error { return l.publish(expiringTopic) })
	}
	require.NoError(b, filling.Wait())
	return l
}

// publish publishes a batch with the given topic and three others.
func (l *expiringLog) publish(topic string) error {
	topics := [expiringShare]string{topic, "order", "usage", "invoice"}
	events := make([]oncelog.Event, batchEvents)
	for i := range events {
		events[i] = rig.Event(topics[i%len(topics)], fmt.Sprint(l.sent.Add(1)))
		events[i].Payload = fmt.Appendf(nil, `{"user":%d,"card":"%x%x","cents":%d,"note":"express delivery"}`,
			rand.N(100_000), rand.Uint64(), rand.Uint64(), rand.N(10_000))
	}
	_, err := l.log.PublishBatch(l.b.Context(), events)
	l.stored.Add(batchEvents)
	return err
}

// remove has retention remove some events now.
func (l *expiringLog) remove(events int) {
	l.kept -= events
	require.Positive(l.b, l.kept, "too many turns")
	require.NoError(l.b, l.log.SetRetention(l.b.Context(), oncelog.RetentionRule{Topic: expiringTopic, MaxEvents: uint64(l.kept)}))
	require.NoError(l.b, l.clock.Advance(l.b.Context(), 0))
}

func (l *expiringLog) passDay() { require.NoError(l.b, l.clock.Advance(l.b.Context(), 24*time.Hour)) }

func (l *expiringLog) calm() { sleep.For(l.b.Context(), turnLength(l.b)) }

// awaitRound makes a round due with trigger, and waits until all nodes have completed it.
func (l *expiringLog) awaitRound(trigger func()) {
	trigger()
	l.rounds++
	for _, n := range l.Nodes() {
		require.NoError(l.b, l.Await(l.b.Context(), "a round", func(context.Context) error {
			rounds, err := rig.CountLogged(n, rig.RoundEnded)
			if rounds < l.rounds {
				return fmt.Errorf("%s has completed %d of %d", n, rounds, l.rounds)
			}
			return err
		}))
	}
}

// bytesOfRound returns how much each node writes in a round after some events were removed.
func (l *expiringLog) bytesOfRound(events int) float64 {
	l.awaitRound(l.passDay) // this flushes what was published, which would be written anyway
	l.remove(events)
	before := l.writtenWhenIdle()
	l.awaitRound(l.passDay)
	return (l.writtenWhenIdle() - before) / float64(len(l.Nodes()))
}

// writtenWhenIdle waits for the end of the compactions, and returns how much this process has written to files and sockets.
func (l *expiringLog) writtenWhenIdle() float64 {
	const idleBytes = 100 << 10 // the heartbeats of a second
	process, err := procfs.Self()
	require.NoError(l.b, err)
	for before := uint64(0); ; sleep.For(l.b.Context(), time.Second) {
		io, err := process.IO()
		require.NoError(l.b, err)
		if io.WChar-before < idleBytes {
			return float64(io.WChar)
		}
		before = io.WChar
	}
}

// rateDuringRound returns the publishers' rate during a round, as a share of their rate before and after it.
func (l *expiringLog) rateDuringRound(trigger func()) (ratio float64, took time.Duration) {
	ctx, stop := context.WithCancel(l.b.Context())
	defer stop()
	var publishers errgroup.Group
	for range 4 {
		publishers.Go(func() (err error) {
			for err == nil && ctx.Err() == nil {
				err = l.publish("live")
			}
			return err
		})
	}
	l.calm() // a warm-up
	before, _ := l.rate(l.calm)
	during, took := l.rate(func() { l.awaitRound(trigger) })
	after, _ := l.rate(l.calm)
	stop()
	require.NoError(l.b, publishers.Wait())
	return 2 * during / (before + after), took
}

// rate returns the events per second while a function runs, and how long that took.
func (l *expiringLog) rate(during func()) (float64, time.Duration) {
	begun, before := time.Now(), l.stored.Load()
	during()
	took := time.Since(begun)
	return float64(l.stored.Load()-before) / took.Seconds(), took
}

// timeOfTotals repeats a total while a function runs, and returns the total's mean time.
func (l *expiringLog) timeOfTotals(during func()) time.Duration {
	sum := oncelog.Aggregation{
		Query: oncelog.Query{Topics: []string{"order"}}, Functions: []oncelog.Function{{Kind: oncelog.Sum, Field: "cents"}},
	}
	ctx, stop := context.WithCancel(l.b.Context())
	defer stop()
	var reader errgroup.Group
	begun, totals := time.Now(), 0
	reader.Go(func() (err error) {
		for ; err == nil && ctx.Err() == nil; totals++ {
			_, err = l.log.Aggregate(l.b.Context(), sum, oncelog.Linearizable)
		}
		return err
	})
	during()
	stop()
	require.NoError(l.b, reader.Wait())
	return time.Since(begun) / time.Duration(totals)
}
