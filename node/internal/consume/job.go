package consume

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

// Job returns what a consumer has done with an event. That follows from the consumer's state, so nothing is stored for it.
func (k *Keeper) Job(ctx context.Context, name string, id uint64) (oncelog.Job, error) {
	_, c, err := k.find(ctx, name, true)
	if err != nil {
		return oncelog.Job{}, err
	}
	if f := c.FindFailing(id); f != nil {
		return k.retriedJob(c, f)
	}
	if letter, found, err := k.FSM.DeadLetter(c.Name, id); found || err != nil {
		job := oncelog.Job{ID: id, State: oncelog.JobDead, Attempts: int(letter.Attempts), Reason: letter.Reason}
		if c.IsRedelivering(id, true, k.now()) {
			job.State = oncelog.JobClaimed
		}
		return job, err
	}
	e, err := k.Store.Shelved(c.Name, id)
	if err != nil {
		return oncelog.Job{}, err
	}
	if e == nil {
		return k.jobInLane(ctx, c, id)
	}
	job := oncelog.Job{ID: id, State: oncelog.JobPostponed, Attempts: int(e.Attempts), Reason: e.Reason, Due: dateOf(e.Postponed)}
	if e.Reason != "" {
		job.State = oncelog.JobFailing
	}
	return job, nil
}

// retriedJob returns the job of an event that has failed, or that is set aside.
func (k *Keeper) retriedJob(c *consumer.Consumer, f *consumer.Failing) (oncelog.Job, error) {
	job, now := oncelog.Job{ID: f.ID, State: oncelog.JobWaiting, Attempts: int(f.Attempts)}, k.now()
	if c.IsRedelivering(f.ID, false, now) || !f.Aside && c.IsClaimed(f.ID, int(f.Lane), now) {
		job.State = oncelog.JobClaimed
	} else if f.Attempts > 0 {
		job.State = oncelog.JobFailing
		job.Due = k.Clock().Add(k.untilRetry(c, f)).UTC().Truncate(time.Millisecond)
	}
	if f.Attempts == 0 {
		return job, nil
	}
	trouble, _, err := k.FSM.Failing(c.Name, f.ID)
	job.Reason = trouble.Reason
	return job, err
}

// jobInLane returns the job of an event that the consumer knows nothing special about.
func (k *Keeper) jobInLane(ctx context.Context, c *consumer.Consumer, id uint64) (oncelog.Job, error) {
	// If the event has just left the shelf or the dead letters, only the store knows that yet.
	if trouble, found, err := k.FSM.Failing(c.Name, id); found || err != nil {
		return oncelog.Job{ID: id, State: oncelog.JobWaiting, Attempts: int(trouble.Attempts)}, err
	}
	r, found, err := k.event(ctx, &c.Settings, id)
	if !found {
		missing := fmt.Errorf("%w: the consumer %q doesn't select event %d, or the log doesn't have it", oncelog.ErrNotFound, c.Name, id)
		return oncelog.Job{}, cmp.Or(err, missing)
	}
	sorter, schedule := newSorter(&c.Settings), k.scheduleOf(c)
	job, lane := oncelog.Job{ID: id, State: oncelog.JobWaiting}, sorter.lane(&r)
	switch {
	case id <= c.Lanes[lane].Done:
		job.State = oncelog.JobDone
	case c.IsClaimed(id, lane, k.now()):
		job.State = oncelog.JobClaimed
	case !schedule.isDue(&r):
		job.Due = schedule.dueAt(&r).UTC()
	}
	return job, nil
}
