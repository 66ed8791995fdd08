//go:build long

package benchmarks

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/bench"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// One Go worker with 16 handlers and three nodes, next to the worker and the nodes of the last release. The consumer has
// 16 lanes. Every hundredth job takes 2 s, and the others take 10 ms.
//
//   - backlog: how busy the handlers are during 12 s, while every lane has jobs.
//   - paced: how long a job waits for its handler, at 100 jobs a second for 12 s.
//   - idle: the rate of handlers that do nothing, for 300,000 jobs.
//   - crash, team-crash: how many jobs one kill -9 repeats if all jobs take 200 ms, alone and in a team of two. Each turn
//     kills the workers of ten consumers, after 5 to 14 s, and reports the median and the maximum.
func BenchmarkSlowJobs(b *testing.B) {
	now := startJobs(b, nodetest.Program(b), "../../..")
	earlier := startJobs(b, earlierProgram(b), releases.Last.CheckOut(b))
	for _, load := range []struct {
		name    string
		measure func(*jobs, *testing.B) turnResult
	}{
		{"backlog", (*jobs).backlog},
		{"paced", (*jobs).paced},
		{"idle", (*jobs).idle},
		{"crash", func(j *jobs, b *testing.B) turnResult { return j.crashes(b, 1) }},
		{"team-crash", func(j *jobs, b *testing.B) turnResult { return j.crashes(b, 2) }},
	} {
		b.Run(load.name, func(b *testing.B) {
			compareSides(b, "now", func() turnResult { return load.measure(now, b) },
				"earlier", func() turnResult { return load.measure(earlier, b) })
		})
	}
}

// jobs is one version's cluster, and the path of its worker.
type jobs struct {
	*subject
	worker string
}

// startJobs starts a cluster, and builds testdata/worker with the Go client in a source tree.
func startJobs(b *testing.B, program, source string) *jobs {
	main, err := filepath.Abs("testdata/worker/main.go")
	require.NoError(b, err)
	worker := filepath.Join(b.TempDir(), "worker")
	build := exec.CommandContext(b.Context(), "go", "build", "-buildvcs=false", "-o", worker, main)
	build.Dir = source
	out, err := build.CombinedOutput()
	require.NoError(b, err, "%s", out)
	return &jobs{startSubjectWith(b, program, cluster.Options{Timeout: rig.Patience, Dir: b.TempDir()}), worker}
}

func (j *jobs) backlog(b *testing.B) turnResult {
	topic := j.newQueue(b, 20_000)
	return j.work(b, "%-busy", "-consumer", topic, "-for", "12s")
}

func (j *jobs) paced(b *testing.B) turnResult {
	const count, interval = 1200, 10 * time.Millisecond
	topic := j.newQueue(b, 0)
	var publishing sync.WaitGroup
	defer publishing.Wait()
	for i := range count {
		publishing.Go(func() {
			time.Sleep(time.Second/2 + time.Duration(i)*interval) // the worker has to start first
			_, err := j.log.Publish(b.Context(), newJob(topic, i))
			assert.NoError(b, err)
		})
	}
	return j.work(b, "ms-median-wait", "-consumer", topic, "-jobs", strconv.Itoa(count))
}

func (j *jobs) idle(b *testing.B) turnResult {
	const count = 300_000
	topic := j.newQueue(b, count)
	time.Sleep(time.Second) // the nodes are still busy with the new events
	return j.work(b, "jobs/s", "-consumer", topic, "-jobs", strconv.Itoa(count), "-idle")
}

func (j *jobs) crashes(b *testing.B, workers int) turnResult {
	topics := make([]string, 10)
	for i := range topics {
		topics[i] = j.newQueue(b, 3000)
	}
	repeats := make([]float64, len(topics))
	var trials sync.WaitGroup
	for i, topic := range topics {
		trials.Go(func() { repeats[i] = float64(j.crash(b, topic, workers, time.Duration(5+i)*time.Second)) })
	}
	trials.Wait()
	spread := bench.SpreadOf(repeats)
	return turnResult{"repeats": spread.Median, "most-repeats": spread.Greatest}
}

// crash kills one of a consumer's workers after some time, and returns how many of its jobs are delivered again.
func (j *jobs) crash(b *testing.B, topic string, workers int, after time.Duration) (repeats int) {
	args := []string{"-targets", strings.Join(j.Targets(), ","), "-consumer", topic, "-each", "200ms"}
	var others sync.WaitGroup
	for range workers - 1 {
		other := exec.CommandContext(b.Context(), j.worker, append([]string{"-for", (after + time.Second).String()}, args...)...)
		others.Go(func() { assert.NoError(b, other.Run()) })
	}
	alive, cancel := context.WithTimeout(b.Context(), after)
	defer cancel()
	out, _ := exec.CommandContext(alive, j.worker, args...).Output()
	if alive.Err() == nil {
		b.Error("the worker has ended before it was killed")
	}
	others.Wait()
	started := strings.Fields(string(out))
	assert.NotEmpty(b, started)

	consumer, err := j.log.AwaitConsumer(b.Context(), topic, nil)
	if err != nil {
		b.Error(err)
		return 0
	}
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	go func() {
		defer stop()
		for sleep.For(ctx, time.Second) {
			if state, err := j.log.ConsumerState(ctx, topic); err == nil && state.Lag == 0 {
				return
			}
		}
	}()
	assert.NoError(b, consumer.Run(ctx, func(_ context.Context, e client.Delivery) error {
		if slices.Contains(started, strconv.FormatUint(e.ID, 10)) {
			repeats++
		}
		return nil
	}, client.Concurrency(1)))
	return repeats
}

// newQueue creates a topic with some jobs, and a consumer with the same name.
func (j *jobs) newQueue(b *testing.B, count int) (topic string) {
	topic = rand.Text()
	_, err := j.log.Consumer(b.Context(), topic, oncelog.ConsumerSettings{Topics: []string{topic}, After: oncelog.Newest})
	require.NoError(b, err)
	j.publishJobs(b, topic, 0, count)
	return topic
}

// publishJobs publishes the jobs with the numbers from first up to end.
func (j *jobs) publishJobs(b *testing.B, topic string, first, end int) {
	for ; first < end; first += 1000 {
		batch := make([]oncelog.Event, min(end-first, 1000))
		for i := range batch {
			batch[i] = newJob(topic, first+i)
		}
		_, err := j.log.PublishBatch(b.Context(), batch)
		require.NoError(b, err)
	}
}

func newJob(topic string, number int) oncelog.Event {
	return oncelog.Event{Topic: topic, EventID: strconv.Itoa(number), Source: "shop", Timestamp: time.Now(), Payload: []byte("{}")}
}

// work runs the worker, and returns one of its figures.
func (j *jobs) work(b *testing.B, unit string, args ...string) turnResult {
	worker := exec.CommandContext(b.Context(), j.worker, append(args, "-targets", strings.Join(j.Targets(), ","))...)
	worker.Stderr = os.Stderr
	out, err := worker.Output()
	require.NoError(b, err)
	var figures turnResult
	require.NoError(b, json.Unmarshal(out, &figures))
	return turnResult{unit: figures[unit]}
}
