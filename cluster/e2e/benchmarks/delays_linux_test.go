//go:build long

package benchmarks

import (
	"context"
	"crypto/rand"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/bench"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// How late delayed or postponed jobs start, on three nodes with one Go worker. In each round, 100 jobs a second
// become due for 5 s. With leader-killed, the leader gets a kill -9 after two of those seconds. The figures cover all
// jobs of all rounds. BenchmarkSlowJobs/idle compares workers without a delay with the last release.
func BenchmarkDueJobs(b *testing.B) {
	s := startSubject(b, nodetest.Program(b), 3)
	for name, c := range map[string]struct{ postpones, killsLeader bool }{
		"healthy": {}, "leader-killed": {killsLeader: true},
		"postponed": {postpones: true}, "postponed-leader-killed": {postpones: true, killsLeader: true},
	} {
		b.Run(name, func(b *testing.B) {
			var millis []float64
			for b.Loop() {
				millis = append(millis, s.lateness(b, c.postpones, c.killsLeader)...)
			}
			spread := bench.SpreadOf(millis)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(spread.Least, "ms-late-min")
			b.ReportMetric(spread.Median, "ms-late-median")
			b.ReportMetric(spread.Greatest, "ms-late-max")
			b.ReportMetric(loadAverage(b), "load")
		})
	}
}

// lateness runs one round, and returns how many milliseconds after its due time each job has first started.
func (s *subject) lateness(b *testing.B, postpones, killsLeader bool) (millis []float64) {
	const count, interval, delay = 500, 10 * time.Millisecond, 2 * time.Second
	require.NoError(b, s.Start(b.Context()))
	leader, err := s.Leader(b.Context())
	require.NoError(b, err)
	topic := rand.Text()
	settings := oncelog.ConsumerSettings{Topics: []string{topic}, Delay: delay}
	if postpones {
		settings.Delay = 0
	}
	consumer, err := s.log.Consumer(b.Context(), topic, settings)
	require.NoError(b, err)

	var running sync.WaitGroup
	defer running.Wait()
	for i := range count {
		running.Go(func() {
			time.Sleep(time.Duration(i) * interval)
			_, err := s.log.Publish(b.Context(), newJob(topic, i))
			assert.NoError(b, err)
		})
	}
	if killsLeader {
		running.Go(func() {
			time.Sleep(delay + 2*time.Second)
			assert.NoError(b, leader.Kill())
		})
	}

	ctx, stop := context.WithTimeout(b.Context(), rig.Patience)
	defer stop()
	var mu sync.Mutex // guards hasStarted and millis
	hasStarted := make(map[uint64]bool)
	require.NoError(b, consumer.Run(ctx, func(_ context.Context, e client.Delivery) error {
		late := time.Since(e.ProcessedAt.Add(delay))
		if postpones && late < 0 {
			return oncelog.Postpone(e.ProcessedAt.Add(delay))
		}
		mu.Lock()
		defer mu.Unlock()
		if !hasStarted[e.ID] {
			hasStarted[e.ID] = true
			millis = append(millis, late.Seconds()*1000)
		}
		if len(millis) == count {
			stop()
		}
		return nil
	}, client.Concurrency(16)))
	require.Len(b, millis, count)
	return millis
}

// dueJobs is less than a claim's limit, so each claim reads on to the first event that isn't due.
const dueJobs = 10

// Claims before ten million events that aren't due (ONCELOG_EVENTS), in turns with three nodes that don't have them.
// One consumer gets the same ten due jobs again and again, and the other one has no job that is due. MiB-growth is
// how much the first claim and all later ones have added to the largest peak memory of a node.
func BenchmarkClaimsBeforeWaitingJobs(b *testing.B) {
	full, empty := startWaitingJobs(b, benchSize(b, eventsVariable, 10*million)), startWaitingJobs(b, 0)
	compareSides(b, "with", func() turnResult { return full.claimTurn(b) }, "without", func() turnResult { return empty.claimTurn(b) })
	for name, w := range map[string]*waitingJobs{"with": full, "without": empty} {
		b.ReportMetric(w.startMiB, "MiB-at-start-"+name)
		b.ReportMetric(w.peakMiB(b)-w.startMiB, "MiB-growth-"+name)
	}
	b.ReportMetric(loadAverage(b), "load")
}

// waitingJobs is a cluster whose log starts with dueJobs events. All other events are much younger.
type waitingJobs struct {
	*subject
	// dueStored is when the due jobs had been stored, and startMiB is the peak memory before the first claim.
	dueStored time.Time
	startMiB  float64
}

func startWaitingJobs(b *testing.B, events int) *waitingJobs {
	w := &waitingJobs{subject: startSubject(b, nodetest.Program(b), 3)}
	for i := range dueJobs {
		_, err := w.log.Publish(b.Context(), newJob(rig.UsageTopic, -1-i))
		require.NoError(b, err)
	}
	w.dueStored = time.Now()
	if events > 0 {
		time.Sleep(turnLength(b) + 10*time.Second) // No later event may become due during a turn.
		filling := w.pricedCalls(batchers, batchEvents, time.Millisecond)
		filling.most = int64(events)
		require.NoError(b, filling.run(b.Context()))
	}
	_, err := w.WaitCaughtUp(b.Context())
	require.NoError(b, err)
	// Without a restart, the memory for publishing would hide that for claims.
	require.NoError(b, w.Stop(b.Context()))
	require.NoError(b, w.Start(b.Context()))
	leader, err := w.Leader(b.Context())
	require.NoError(b, err)
	w.leader = leader.Addresses().HTTP
	w.startMiB = w.peakMiB(b)
	return w
}

func (w *waitingJobs) claimTurn(b *testing.B) turnResult {
	return turnResult{
		"ms/claim":       w.timeClaims(b, "due", time.Since(w.dueStored).Truncate(time.Second), dueJobs),
		"ms/empty-claim": w.timeClaims(b, "waiting", 24*time.Hour, 0),
	}
}

// timeClaims gives a consumer a delay at which a number of jobs are due, and returns the mean time of a claim in
// milliseconds. Each claim ends the last one without an ack, so it gets the same jobs.
func (w *waitingJobs) timeClaims(b *testing.B, name string, delay time.Duration, due int) float64 {
	_, err := w.log.Consumer(b.Context(), name, oncelog.ConsumerSettings{Topics: []string{rig.UsageTopic}, Delay: delay})
	require.NoError(b, err)
	claims := w.posting(1, 1, "/consumers/"+name+"/claim", func(dst []byte) []byte { return append(dst, `{"member":"m"}`...) })
	claims.runFor(b, turnLength(b))
	state, err := w.log.ConsumerState(b.Context(), name)
	require.NoError(b, err)
	require.EqualValues(b, due, state.Lag)
	require.Len(b, state.Claims, min(due, 1))
	return 1000 / claims.rate()
}
