package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	// An era of keys must end before it can age, so an advance takes up to maxSteps steps of at least minStep.
	maxSteps = 32
	minStep  = 24 * time.Hour
	// leaderPatience is how long a step keeps trying, for example while there is no leader.
	leaderPatience = 30 * time.Second
)

// Advance lets d pass, and returns when everything that was due has happened. It needs a leader, and waits for one.
//
// After an [oncelog.ErrInvalid], nothing has moved. After an [oncelog.ErrOutcomeUnknown], the clock may have moved
// partway, and [TestClock.AdvanceTo] completes the advance.
func (c *TestClock) Advance(ctx context.Context, d time.Duration) error {
	if d < 0 {
		return invalidAdvance("must not be negative, because the test clock never moves back")
	}
	return c.advance(ctx, func() time.Time { return c.Now().Add(d) })
}

// AdvanceTo is like [TestClock.Advance] with a target. A target in the past moves nothing, so retrying is always safe.
func (c *TestClock) AdvanceTo(ctx context.Context, t time.Time) error {
	return c.advance(ctx, func() time.Time { return t })
}

func invalidAdvance(detail string) error {
	return &oncelog.ValidationError{What: "advance", Fields: []oncelog.FieldError{{Detail: detail}}}
}

// advance waits for other advances, and only then asks for the target.
func (c *TestClock) advance(ctx context.Context, getTarget func() time.Time) error {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return c.unfinished(ctx.Err())
	}
	if getTarget().UTC().Year() > lastTestYear {
		return invalidAdvance(fmt.Sprintf("the test clock can't go beyond the year %d", lastTestYear))
	}
	// The newest events only start to age with a checkpoint, so a duration counts from there.
	if err := c.atLeader(ctx, (*Node).addCheckpoint); err != nil {
		return c.unfinished(err)
	}
	target := getTarget()
	step := max(minStep, target.Sub(c.Now())/maxSteps)
	for {
		left := max(target.Sub(c.Now()), 0)
		c.skip(min(left, step))
		if err := c.atLeader(ctx, (*Node).doDueWork); err != nil {
			return c.unfinished(err)
		}
		if left <= step {
			return nil
		}
	}
}

// awaitAdvance waits until no advance is in progress, or ctx ends.
func (c *TestClock) awaitAdvance(ctx context.Context) {
	select {
	case c.turn <- struct{}{}:
		<-c.turn
	case <-ctx.Done():
	}
}

func (c *TestClock) unfinished(reason error) error {
	return fmt.Errorf("%w: the test clock has only reached %s; to finish, advance it to the target's date: %s",
		oncelog.ErrOutcomeUnknown, c.Now().Format(time.RFC3339), reason.Error())
}

func (c *TestClock) skip(d time.Duration) {
	c.skipped.Add(int64(d))
	for _, n := range c.running() {
		n.consumers.NoteSkip()
	}
}

// leaderWork is something that only a leader can do, and that is safe to repeat.
type leaderWork func(*Node, context.Context) error

// atLeader retries work until one leader has done all of it.
func (c *TestClock) atLeader(ctx context.Context, work leaderWork) error {
	const maxPause = 50 * time.Millisecond
	begin := time.Now()
	for pause := time.Millisecond; ; pause = min(2*pause, maxPause) {
		err := c.attempt(ctx, work)
		if err == nil || time.Since(begin) > leaderPatience || !sleep.For(ctx, pause) {
			return err
		}
	}
}

func (c *TestClock) attempt(ctx context.Context, work leaderWork) error {
	leader, term := c.leader()
	if leader == nil {
		return errors.New("there is no leader")
	}
	// A leader that is cut off would hold the work until its request times out.
	ctx, cancel := cancelOn(ctx, leader.leaderMoved())
	defer cancel()
	if err := work(leader, ctx); err != nil {
		return err
	}
	// A node that doesn't lead skips its work without an error.
	if now, _ := leader.group.Leads(); now != term {
		return errors.New("the leader has changed")
	}
	return nil
}

// leader returns the node that leads in the latest term, or nil.
func (c *TestClock) leader() (leader *Node, latest uint64) {
	for _, n := range c.running() {
		if term, err := n.group.Leads(); err == nil && term > latest {
			leader, latest = n, term
		}
	}
	return leader, latest
}

// doDueWork does now what the leader's background work would do within seconds.
func (n *Node) doDueWork(ctx context.Context) error {
	if len(n.meters.Uncounted()) > 0 && len(n.retention.Rules()) > 0 {
		return errors.New("retention is waiting for a new meter to count its events")
	}
	// Keys wait for their holds and events. The background work can cut a round of retention short, and an era may need
	// a survey before it's dropped, so both get two rounds.
	for _, work := range []func(context.Context) error{
		n.addCheckpoint, n.meters.Expire, n.retention.Work, n.retention.Work, n.keys.Work, n.keys.Work,
	} {
		if err := work(ctx); err != nil {
			return err
		}
	}
	return nil
}
