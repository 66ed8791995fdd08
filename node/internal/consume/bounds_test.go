package consume

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Random teams of Go workers keep the bounds in docs/consuming.md:
//
//  1. No job starts more than 2 s after its claim has arrived.
//  2. A crash only repeats the running jobs, and the jobs that ended in the last 3 s.
//  3. With limited attempts, a retry starts within its pause, plus 2 s, the longest running job and earlier retries.
//  4. A stop leaves no claim, no used attempt, no repeat and no lane behind. Each lane keeps its order.
//
// Each subtest is named after its seed. ONCELOG_SEED repeats them, and RAPID_CHECKS=1000 multiplies their number by ten.
func TestWorkersKeepTheirBounds(t *testing.T) {
	t.Parallel()
	seeds := testenv.NewRand(t)
	for range testenv.Cases(40) {
		seed := seeds.Uint64()
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { play(t, randomScene(seed)) })
		})
	}
}

const ms = time.Millisecond

// scene describes a team, its jobs, and what happens to it.
type scene struct {
	seed                           uint64
	lanes, handlers, workers, keys int
	// attempts is the consumer's limit. failures is the share of jobs whose first attempt fails.
	attempts int
	failures float64
	jobs     jobLengths
	commit   time.Duration
	// deploys replaces a worker every few seconds, and interrupts makes a stop end its jobs early.
	deploys, interrupts bool
	// crashes kills a worker once, and isLossy loses one response in 25.
	crashes, isLossy bool
}

// jobLengths returns a job's length, given a uniform number below 1 and the time at which the job starts.
type jobLengths struct {
	name string
	of   func(chance float64, at time.Duration) time.Duration
}

func about(d time.Duration, chance float64) time.Duration {
	return time.Duration(float64(d) * (0.5 + chance))
}

func steady(d time.Duration) jobLengths {
	return jobLengths{fmt.Sprint("about ", d), func(chance float64, _ time.Duration) time.Duration { return about(d, chance) }}
}

func changing(before, after, when time.Duration) jobLengths {
	return jobLengths{fmt.Sprint(before, " and then ", after), func(chance float64, at time.Duration) time.Duration {
		if at < when {
			return about(before, chance)
		}
		return about(after, chance)
	}}
}

var allJobLengths = []jobLengths{
	steady(30 * ms), steady(200 * ms), steady(2 * time.Second),
	changing(5*ms, 400*ms, 500*ms), changing(time.Second, 20*ms, 8*time.Second),
	{"10ms, and 1% of 4s", func(chance float64, _ time.Duration) time.Duration {
		if chance < 0.01 {
			return 4 * time.Second
		}
		return about(10*ms, chance)
	}},
	{"log-normal around 50ms", func(chance float64, _ time.Duration) time.Duration {
		return time.Duration(min(float64(50*ms)*math.Exp(2*math.Sqrt2*math.Erfinv(2*chance-1)), float64(time.Minute)))
	}},
}

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func randomScene(seed uint64) scene {
	r := rand.New(rand.NewPCG(seed, 0))
	s := scene{
		seed: seed, lanes: oneOf(r, 1, 4, 16, 16, 256), handlers: oneOf(r, 1, 2, 4, 16, 16, 64),
		workers: oneOf(r, 1, 1, 2, 3, 10), keys: oneOf(r, 3, 100, math.MaxInt32, math.MaxInt32),
		attempts: oneOf(r, oncelog.NoLimit, 1, 5, 5), jobs: oneOf(r, allJobLengths...), commit: oneOf(r, ms, 3*ms, 20*ms),
		deploys: r.IntN(3) == 0, interrupts: r.IntN(2) == 0, isLossy: r.IntN(4) == 0,
	}
	s.crashes = !s.deploys && r.IntN(3) == 0
	if s.attempts != 1 {
		s.failures = oneOf(r, 0, 0.002, 0.01, 0.05)
	}
	return s
}

// play runs a scene, and ends it by stopping all workers.
func play(t *testing.T, s scene) {
	t.Logf("%+v", s)
	const events, length, lease = 2500, 15 * time.Second, 15 * time.Second
	settings := oncelog.ConsumerSettings{Key: "source", Lanes: s.lanes, MaxAttempts: s.attempts, Lease: lease}
	a := &audit{scene: s, team: newTeam(t, settings, events, s.keys, s.commit), jobs: make([]job, events+1), lanesNow: make(map[int]*run)}
	a.onClaim = a.noteClaim
	if s.isLossy {
		chance := testenv.NewRand(t)
		a.losesReply = func() bool { return chance.IntN(25) == 0 }
	}
	var workers []*teamWorker
	hire := func() { workers = append(workers, a.start(a.handle, client.Concurrency(s.handlers))) }
	for range s.workers {
		hire()
		time.Sleep(ms)
	}
	if s.crashes {
		time.Sleep(about(4*time.Second, a.chanceOf(0, 0)))
		a.crash(workers[0])
		hire()
		time.Sleep(lease)
	}
	const between = 2500 * ms
	for i := range length / between {
		time.Sleep(between)
		if s.deploys {
			workers[i].cancel()
			hire()
		}
	}
	for _, w := range workers {
		w.cancel()
	}
	for _, w := range workers {
		if err := w.stop(); !w.isDead.Load() {
			assert.NoError(t, err)
		}
	}
	time.Sleep(reportTime)
	a.checkStop()
}

// reportTime is how soon the cluster must know that a job is done.
const reportTime = 3 * time.Second

// audit is the handler of a scene's workers. It checks the bounds.
type audit struct {
	scene
	*team
	// mu guards the fields below.
	mu sync.Mutex
	// jobs has each event at its position. runs has all attempts in the order of their start, and lanesNow the
	// last one of each lane.
	jobs     []job
	runs     []*run
	lanesNow map[int]*run
	// crashed is when the worker died.
	crashed time.Time
}

// job is the history of one event.
type job struct {
	// holder is the last worker whose claim had the event, and arrived is when that worker got the claim.
	holder  *teamWorker
	arrived time.Time
	isAlone bool
	// givenBack is when a worker last got the event as a retry, but was stopped.
	givenBack time.Time
	// wasLost is set if the dead worker may have had the event.
	wasLost  bool
	failures int
	last     *run
}

// run is one call of the handler.
type run struct {
	client.Delivery
	worker     *teamWorker
	start, end time.Time
	isAlone    bool
	err        error
}

var errOnce = errors.New("the first attempt fails")

// chanceOf returns a uniform number below 1, which is always the same for an event and a purpose.
func (a *audit) chanceOf(id, purpose uint64) float64 {
	return rand.New(rand.NewPCG(a.seed+purpose, id*0x9e3779b97f4a7c15)).Float64()
}

func (a *audit) noteClaim(w *teamWorker, c wire.Claimed) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, e := range c.Events {
		j := &a.jobs[e.ID]
		if j.isAlone && j.holder.ctx.Err() != nil {
			j.givenBack = j.arrived
		}
		j.wasLost = j.wasLost || w.isDead.Load()
		j.holder, j.arrived, j.isAlone = w, time.Now(), c.Alone != nil && *c.Alone
	}
}

func (a *audit) crash(w *teamWorker) {
	a.mu.Lock()
	defer a.mu.Unlock()
	w.crash()
	a.crashed = time.Now()
	for i := range a.jobs {
		a.jobs[i].wasLost = a.jobs[i].holder == w
	}
}

func (a *audit) handle(_ context.Context, w *teamWorker, e client.Delivery) error {
	r := a.begin(w, e)
	if r == nil {
		return nil
	}
	interruption := context.Background()
	if a.interrupts {
		interruption = w.ctx
	}
	isDone := sleep.For(interruption, a.scene.jobs.of(a.chanceOf(e.ID, 1), time.Since(a.begun)))
	a.mu.Lock()
	defer a.mu.Unlock()
	r.end = time.Now()
	switch j := &a.jobs[e.ID]; {
	case !isDone:
		r.err = w.ctx.Err()
	case j.failures == 0 && a.chanceOf(e.ID, 2) < a.failures:
		r.err = errOnce
		j.failures++
	default:
		time.AfterFunc(reportTime, func() { a.checkReported(r) })
	}
	return r.err
}

// begin checks that a job may start now. It returns nil if the worker is dead.
func (a *audit) begin(w *teamWorker, e client.Delivery) *run {
	a.mu.Lock()
	defer a.mu.Unlock()
	if w.isDead.Load() {
		return nil
	}
	j := &a.jobs[e.ID]
	r := &run{Delivery: e, worker: w, start: time.Now(), isAlone: j.isAlone}
	assert.LessOrEqual(a.t, time.Since(j.arrived), 2*time.Second, "bound 1: event %d starts long after its claim", e.ID)
	a.checkRepeat(j, r)
	a.checkOrder(r)
	if j.last != nil && errors.Is(j.last.err, errOnce) && a.attempts != oncelog.NoLimit && !j.wasLost {
		a.checkRetry(j)
	}
	j.last, a.lanesNow[e.Lane] = r, r
	a.runs = append(a.runs, r)
	return r
}

// mayBeRepeated reports whether the crash can have kept the cluster from learning how a run ended.
func (a *audit) mayBeRepeated(r *run) bool {
	return r.worker.isDead.Load() && (r.end.IsZero() || a.crashed.Sub(r.end) <= reportTime)
}

func (a *audit) checkRepeat(j *job, r *run) {
	if !j.wasLost {
		assert.Equal(a.t, j.failures+1, r.Attempt, "bound 4: event %d has used an attempt without failing", r.ID)
	}
	if j.last == nil || j.last.err != nil {
		return
	}
	assert.True(a.t, a.mayBeRepeated(j.last), "bounds 2 and 4: event %d is repeated", r.ID)
	assert.True(a.t, r.Redelivered, "event %d is repeated without a mark", r.ID)
}

func (a *audit) checkOrder(r *run) {
	if a.workers*a.handlers == 1 && !a.deploys && !a.crashes && a.failures == 0 {
		assert.EqualValues(a.t, len(a.runs)+1, r.ID, "a lone handler must follow the order of the log")
	}
	before := a.lanesNow[r.Lane]
	if before == nil || a.mayBeRepeated(before) {
		return
	}
	assert.False(a.t, before.end.IsZero(), "bound 4: event %d starts next to %d of its lane", r.ID, before.ID)
	if before.err == nil {
		assert.Greater(a.t, r.ID, before.ID, "bound 4: lane %d goes backwards", r.Lane)
	} else {
		assert.Equal(a.t, before.ID, r.ID, "bound 4: lane %d skips an event", r.Lane)
	}
}

// requestsTime is the time for the requests between two jobs.
func (a *audit) requestsTime() time.Duration {
	if a.isLossy {
		return 5*a.scene.commit + 500*ms // the pauses between a request's attempts
	}
	return 5 * a.scene.commit
}

// checkRetry checks that the retry of a job, which starts now, is on time.
func (a *audit) checkRetry(j *job) {
	const pause = time.Second
	failed := j.last
	due := failed.end.Add(pause)
	if j.givenBack.After(due) { // The other workers have claimed new events in the meantime.
		due = j.givenBack
	}
	var longest, retries time.Duration
	for _, r := range a.runs {
		end := r.end
		if end.IsZero() {
			end = time.Now()
		}
		switch {
		case end.Before(failed.end):
		case r.isAlone:
			retries += end.Sub(r.start) + a.requestsTime()
		case r != failed:
			longest = max(longest, end.Sub(r.start))
		}
	}
	limit := 2*time.Second + longest + retries + a.requestsTime()
	assert.LessOrEqual(a.t, time.Since(due), limit, "bound 3: the retry of event %d is late", failed.ID)
}

// checkReported checks that a crash would no longer repeat a run.
func (a *audit) checkReported(r *run) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !r.worker.isDead.Load() {
		done := a.FSM.Consumers().Find("c").Lanes[r.Lane].Done
		assert.LessOrEqual(a.t, r.ID, done, "bound 2: a crash would still repeat event %d", r.ID)
	}
}

// checkStop checks what the workers have left behind.
func (a *audit) checkStop() {
	a.mu.Lock()
	defer a.mu.Unlock()
	assert.NotEmpty(a.t, a.runs)
	c := a.FSM.Consumers().Find("c")
	for _, claim := range c.Claims {
		assert.True(a.t, a.crashes && claim.Until < a.now(), "bound 4: claim %d is left", claim.Number)
	}
	if !a.crashes { // A crash uses an attempt if its claim had only one event.
		assert.Empty(a.t, c.Dead, "bound 4: the stop has made dead letters")
	}
	shown, err := a.Consumer(a.t.Context(), "c")
	require.NoError(a.t, err)
	for i, lane := range c.Lanes {
		assert.GreaterOrEqual(a.t, lane.Done, shown.Done, "bound 4: lane %d is left behind", i)
	}
	for id := uint64(1); id <= shown.Done; id++ {
		j := &a.jobs[id]
		assert.True(a.t, j.wasLost || j.last != nil && j.last.err == nil, "event %d was skipped", id)
	}
}
