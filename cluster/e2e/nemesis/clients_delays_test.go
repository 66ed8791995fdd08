package nemesis

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
)

const reminderWorkers = 2

// jobKind is a consumer, and the rule for its topic. Each rule keeps about 15 s of jobs, so it only overtakes workers that
// are held up.
type jobKind struct {
	consumer string
	rule     oncelog.RetentionRule
	settings oncelog.ConsumerSettings
}

var (
	delayedJobs = jobKind{
		"reminders",
		oncelog.RetentionRule{Topic: "reminder", MaxEvents: 40},
		oncelog.ConsumerSettings{Topics: []string{"reminder"}, Lanes: 4, Lease: 2 * time.Second, Delay: 3 * time.Second},
	}
	// The handlers of postponedJobs postpone each one until its own date. Its key is its source.
	postponedJobs = jobKind{
		"appointments",
		oncelog.RetentionRule{Topic: "appointment", MaxEvents: 40},
		oncelog.ConsumerSettings{Topics: []string{"appointment"}, Lanes: 4, Lease: 2 * time.Second, Key: "source"},
	}
)

// reminders is a job queue with a delay or with dates. Its workers die and create dead letters, while operators pause the consumer, retry
// its dead letters, move it back and erase jobs. No job may start early or be skipped, and no claim may get a job during
// a pause or after the job's erasure. The workers need a simulated network.
type reminders struct {
	*asker
	jobKind
	cluster *cluster.Cluster
	jobs    *jobRecords
	clocks  *clockErrors
	// These count rare states.
	retried, moved, pausedClaims, woken atomic.Int64
}

func (r *reminders) start(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	requireRule(t, c, r.rule)
	require.NoError(t, c.Await(t.Context(), "the consumer "+r.consumer, func(ctx context.Context) error {
		_, err := c.Nodes()[0].Client().Consumer(ctx, r.consumer, r.settings)
		return err
	}))
}

func (r *reminders) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { r.keepPausing(ctx, r.traffic.asker(r.name+1)) })
	running.Go(func() { r.operate(ctx, r.traffic.asker(r.name+2)) })
	for i := range reminderWorkers {
		running.Go(func() {
			for random := r.traffic.asker(r.name + 3 + i).random; ctx.Err() == nil; {
				life, die := context.WithTimeout(ctx, rig.Between(random, time.Second, 15*time.Second))
				running.Go(func() { r.work(life) })
				<-life.Done()
				die()
			}
		})
	}
	for number := 0; sleep.For(ctx, rig.Between(r.random, 0, 700*time.Millisecond)); number++ {
		e := rig.Event(r.rule.Topic, strconv.Itoa(number))
		e.Source = strconv.Itoa(number % 2)
		r.jobs.noteSent(e.EventID, r.date())
		if position := r.publishOwn(ctx, e); position != 0 {
			r.jobs.update(position, func(*jobRecord) {})
		}
	}
}

// keepPausing pauses and resumes the consumer, and records when it was certainly paused.
func (r *reminders) keepPausing(ctx context.Context, a *asker) {
	hasFailedResume := false
	for sleep.For(ctx, rig.Between(a.random, 0, 8*time.Second)) {
		paused, _ := r.insist(ctx, a, (*client.Client).PauseConsumer)
		pause := period{begin: time.Now()}
		sleep.For(ctx, rig.Between(a.random, 0, 4*time.Second))
		pause.end = time.Now()
		shown, _ := r.insist(ctx, a, (*client.Client).ConsumerState)
		if ctx.Err() != nil {
			return
		}
		// A resume that has failed may still be applied at any later time, and end this pause.
		if !hasFailedResume || !shown.PausedAt.IsZero() && shown.PausedAt.Equal(paused.PausedAt) {
			r.jobs.notePause(pause)
		}
		if _, attempts := r.insist(ctx, a, (*client.Client).ResumeConsumer); attempts > 1 {
			hasFailedResume = true
		}
	}
}

// insist sends a request about the consumer to random nodes, until it succeeds or ctx ends.
func (r *reminders) insist(
	ctx context.Context, a *asker, request func(*client.Client, context.Context, string) (oncelog.Consumer, error),
) (shown oncelog.Consumer, attempts int) {
	for {
		attempts++
		limited, cancel := context.WithTimeout(ctx, time.Second)
		shown, err := request(a.node().Client(), limited, r.consumer)
		cancel()
		if err == nil || !sleep.For(ctx, 100*time.Millisecond) {
			return shown, attempts
		}
	}
}

// operate retries dead letters, moves the consumer back and erases jobs. The faults may make any of that fail.
func (r *reminders) operate(ctx context.Context, a *asker) {
	for sleep.For(ctx, rig.Between(a.random, 0, 2*time.Second)) {
		limited, cancel := context.WithTimeout(ctx, time.Second)
		oneOf(a.random, r.retryAll, r.retryAll, r.retryFirst, r.retryFirst, r.seekBack, r.erase)(limited, a)
		cancel()
	}
}

func (r *reminders) retryAll(ctx context.Context, a *asker) {
	retried, _ := a.node().Client().RetryAllDeadLetters(ctx, r.consumer)
	r.retried.Add(int64(retried))
}

func (r *reminders) retryFirst(ctx context.Context, a *asker) {
	for letter, err := range a.node().Client().DeadLetters(ctx, r.consumer) {
		if err == nil {
			r.jobs.update(letter.ID, func(j *jobRecord) { j.mayRunEarly = true }) // After a seek, it can be postponed too.
			retried, _ := a.node().Client().RetryDeadLetters(ctx, r.consumer, letter.ID)
			r.retried.Add(int64(retried))
		}
		return
	}
}

// seekBack moves the consumer to a position before all open jobs, so the seek skips none, however late it's applied.
func (r *reminders) seekBack(ctx context.Context, a *asker) {
	shown, err := a.node().Client().ConsumerState(ctx, r.consumer)
	if err != nil {
		return
	}
	after, back := min(shown.Done, r.jobs.firstOpen()-1), a.random.Uint64N(10)
	if after <= back {
		return // A seek to 0 would skip the jobs that retention has removed.
	}
	if r.seek(ctx, a.node().Client(), after-back) == nil {
		r.moved.Add(1)
	}
}

// seek records when the consumer's claims may have ended. A request that fails can still be applied at any later time.
func (r *reminders) seek(ctx context.Context, log *client.Client, after uint64) error {
	done := r.jobs.noteSeek(r.date())
	_, err := log.SeekConsumer(ctx, r.consumer, after)
	if err == nil {
		done(r.date())
	}
	return err
}

// erase erases an open job, which may be waiting, running, dead or retried.
func (r *reminders) erase(ctx context.Context, a *asker) {
	open := r.jobs.open()
	if len(open) == 0 {
		return
	}
	position := oneOf(a.random, open...)
	r.jobs.update(position, func(j *jobRecord) { j.mayBeErased = true })
	erased, err := a.node().Client().Erase(ctx, oncelog.Erasure{IDs: []uint64{position}})
	if err == nil && erased.Count == 1 { // Otherwise, retention has removed the job.
		r.jobs.update(position, func(j *jobRecord) { j.erasedAt = time.Now() })
	}
}

func (r *reminders) hasErased() bool {
	return len(r.jobs.matching(func(j *jobRecord) bool { return j.mayBeErased })) > 0
}

// work is the life of one worker.
func (r *reminders) work(life context.Context) {
	err := r.runConsumer(life)
	if life.Err() == nil {
		r.fault(fmt.Errorf("a worker for reminders has ended: %w", err))
	}
}

func (r *reminders) runConsumer(life context.Context) error {
	log, err := connectProcess(life, r.cluster, func(t *http.Transport) http.RoundTripper { return &claimRecorder{t, r} })
	if err != nil {
		return err
	}
	defer log.Close()
	consumer, err := log.Consumer(life, r.consumer, r.settings)
	if err != nil {
		return err
	}
	handle := func(_ context.Context, d client.Delivery) error { return r.handle(life, d) }
	for {
		err := consumer.Run(life, handle, client.Concurrency(2))
		if _, isOvertaken := errors.AsType[*oncelog.TrimmedError](err); !isOvertaken {
			return err
		}
		r.jobs.wasOvertaken.Store(true)
		if err := r.seek(life, log, 0); err != nil && life.Err() != nil {
			return err
		}
		sleep.For(life, 100*time.Millisecond)
	}
}

func (r *reminders) handle(life context.Context, d client.Delivery) error {
	if r.settings.Delay == 0 {
		defer r.jobs.noteRun(&d, r.date)()
		if err := r.postponeUntilDue(life, &d); err != nil {
			return err
		}
	} else if err := r.clocks.checkDue(&d.Record, r.jobs.sentAt(d.EventID), r.date()); err != nil {
		r.fault(err)
	}
	var runs uint64
	r.jobs.update(d.ID, func(j *jobRecord) {
		j.runs++
		runs = j.runs
	})
	random := rand.New(rand.NewPCG(r.seed+d.ID, runs))
	if !sleep.For(life, rig.Between(random, time.Millisecond, oneOf(random, 5*time.Millisecond, 300*time.Millisecond))) {
		return life.Err()
	}
	if runs < 3 && random.IntN(3) == 0 {
		return randomFailure(random)
	}
	r.jobs.update(d.ID, func(j *jobRecord) { j.isDone = true })
	return nil
}

func randomFailure(random *rand.Rand) error {
	err := errors.New("the job has failed")
	// A pause of over a minute sets the job aside. It's rare, because the run must then wait for it.
	if random.IntN(30) == 0 {
		return oncelog.RetryAfter(err, 61*time.Second)
	}
	return oneOf(random, err, oncelog.GiveUp(err), oncelog.GiveUp(err))
}

// claimRecorder carries a worker's requests, and records which jobs each claim gets.
type claimRecorder struct {
	*http.Transport
	reminders *reminders
}

func (c *claimRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	asked, date := time.Now(), c.reminders.date()
	response, err := c.Transport.RoundTrip(r)
	if err != nil || response.StatusCode != http.StatusOK || !strings.HasSuffix(r.URL.Path, "/claim") {
		return response, err
	}
	body, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return nil, err
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	var claimed struct {
		Claim   uint64
		Blocked string
		Events  []struct{ ID uint64 }
	}
	if err := json.Unmarshal(body, &claimed); err != nil {
		return nil, err
	}
	if claimed.Blocked == "paused" {
		c.reminders.pausedClaims.Add(1)
	}
	for _, e := range claimed.Events {
		c.reminders.jobs.update(e.ID, func(j *jobRecord) { j.claims = append(j.claims, period{asked, time.Now()}) })
	}
	c.reminders.jobs.noteClaim(claimed.Claim, date)
	return response, nil
}

// finish stops retention, which would disturb the comparison of the nodes.
func (r *reminders) finish(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	requireRule(t, c, oncelog.RetentionRule{Topic: r.rule.Topic, Forever: true})
}

// requireDone lets a last worker finish all jobs, including the dead letters, and then checks all claims.
func (r *reminders) requireDone(t *testing.T, _ *cluster.Cluster) {
	t.Helper()
	require.NoError(t, r.drain(t.Context()))
	require.NoError(t, r.jobs.checkClaims())
	require.NoError(t, r.jobs.checkTurns(r.settings.Lease))
}

func (r *reminders) drain(ctx context.Context) error {
	// After a leader's clock was ahead, jobs are over a minute late. Each can then fail twice, with a minute's pause.
	life, stop := context.WithTimeout(ctx, 6*time.Minute)
	var working sync.WaitGroup
	defer working.Wait()
	defer stop()
	working.Go(func() { r.work(life) })
	for {
		err := r.checkDrained(ctx)
		if err == nil || !sleep.For(life, time.Second) {
			return err
		}
	}
}

func (r *reminders) checkDrained(ctx context.Context) error {
	log := r.node().Client()
	// A pause that has failed may still be applied, so one resume isn't enough.
	if _, err := log.ResumeConsumer(ctx, r.consumer); err != nil {
		return err
	}
	r.retryAll(ctx, r.asker)
	if r.settings.Delay == 0 && r.clocks.wereWrong() {
		r.runOpenJobsNow(ctx, log)
	}
	for e, err := range log.Events(ctx, oncelog.Query{Topics: r.settings.Topics}, oncelog.Linearizable) {
		if err != nil {
			return err
		}
		r.jobs.update(e.ID, func(j *jobRecord) { j.isKept = true })
	}
	return r.jobs.checkNoneSkipped()
}
