package nemesis

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/sleep"
)

// This file has what reminders does and checks only for postponedJobs.

// postponeUntilDue is the beginning of a handler. Each job's date is up to 8 s after its request.
func (r *reminders) postponeUntilDue(life context.Context, d *client.Delivery) error {
	random := rand.New(rand.NewPCG(r.seed, d.ID))
	date := r.jobs.sentAt(d.EventID).Add(rig.Between(random, 0, 8*time.Second))
	// Only an event from the shelf comes in a lane of its own without being redelivered.
	if d.Lane >= oncelog.MaxLanes && !d.Redelivered {
		r.woken.Add(1)
		r.jobs.update(d.ID, func(j *jobRecord) {
			if !j.mayRunEarly && !r.clocks.mayShow(date, r.date()) {
				r.fault(fmt.Errorf("job %d was woken %s before its date", d.ID, date.Sub(r.date())))
			}
		})
	}
	if !r.date().Before(date) {
		return nil
	}
	// Retention can remove the job while it waits, which makes it a dead letter without the workers being told.
	r.jobs.update(d.ID, func(j *jobRecord) { j.runs = max(j.runs, 1) })
	sleep.For(life, rig.Between(random, time.Millisecond, 100*time.Millisecond))
	return oncelog.Postpone(date)
}

// runOpenJobsNow wakes the jobs that wrong clocks can keep waiting for days. It doesn't help a job that is lost.
func (r *reminders) runOpenJobsNow(ctx context.Context, log *client.Client) {
	open := r.jobs.open()
	for _, id := range open {
		r.jobs.update(id, func(j *jobRecord) { j.mayRunEarly = true })
	}
	_, _ = log.RetryDeadLetters(ctx, r.consumer, open[:min(len(open), oncelog.MaxRetriedLetters)]...)
}

// turnRecords shows when the handlers have run. Its times follow the test clock, like leases.
type turnRecords struct {
	turns []turn
	// askedAt has the time of each claim's request. Its lease can't begin earlier.
	askedAt map[uint64]time.Time
	// seeks has the times at which a seek may have been applied.
	seeks []period
}

// turn is one call of a handler.
type turn struct {
	period
	job, claim uint64
	key        string
}

func (r *jobRecords) noteClaim(number uint64, asked time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.askedAt == nil {
		r.askedAt = make(map[uint64]time.Time)
	}
	r.askedAt[number] = asked
}

func (r *jobRecords) noteSeek(begin time.Time) (done func(end time.Time)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := len(r.seeks)
	r.seeks = append(r.seeks, period{begin, begin.AddDate(100, 0, 0)})
	return func(end time.Time) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.seeks[i].end = end
	}
}

func (r *jobRecords) noteRun(d *client.Delivery, now func() time.Time) (done func()) {
	begin := now()
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.turns = append(r.turns, turn{period{begin, now()}, d.ID, d.Claim, d.Source})
	}
}

// checkTurns returns an error if two jobs with one key have run at the same time, although the earlier claim can't have ended.
func (r *jobRecords) checkTurns(lease time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, first := range r.turns {
		for j, second := range r.turns {
			overlaps := first.begin.Before(second.end) && second.begin.Before(first.end)
			if i == j || first.key != second.key || first.claim > second.claim || !overlaps {
				continue
			}
			held := period{r.askedAt[first.claim], second.begin}
			wasMoved := slices.ContainsFunc(r.seeks, func(s period) bool { return !s.end.Before(held.begin) && !held.end.Before(s.begin) })
			// A lane doesn't wait for an erased job, because no node can tell its lane anymore.
			if held.end.Sub(held.begin) < lease && !wasMoved && !r.byPosition[first.job].mayBeErased {
				return fmt.Errorf("the jobs %d and %d have the key %s, but ran at the same time, at %s, in the claims %d and %d",
					first.job, second.job, first.key, second.begin.Format(time.StampMilli), first.claim, second.claim)
			}
		}
	}
	return nil
}
