package consume

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/raftfsm/consumer"
)

const (
	// timerMargin is added when a worker waits for the end of a lease, because this node's estimate
	// of the time may be slightly ahead.
	timerMargin = 10 * time.Millisecond
	// askedMemory is how long a node remembers that a worker has asked for events.
	askedMemory = time.Minute
)

// line is the queue of workers waiting at this node for a consumer's events. Only the first worker
// searches for events, so a new event causes one attempt instead of one per worker.
type line struct {
	// turn is full while a worker is first in line. Go wakes blocked senders in order.
	turn chan struct{}
	// woken gets a signal when the consumer has changed.
	woken chan struct{}
	// skipped tells that worker that a test clock has moved ahead.
	skipped chan struct{}
	// members counts the waiting requests by worker. The keeper's mu guards it.
	members map[string]int
}

// workersExcept returns the workers in line, except the holders of claims. l may be nil. The caller
// must hold the keeper's mu.
func (l *line) workersExcept(holders map[string]int) map[string]bool {
	workers := make(map[string]bool)
	if l == nil {
		return workers
	}
	for member := range l.members {
		worker := wire.WorkerOf(member)
		if _, holds := holders[worker]; !holds {
			workers[worker] = true
		}
	}
	return workers
}

func (k *Keeper) join(name, member string) *line {
	k.mu.Lock()
	defer k.mu.Unlock()
	l := k.lines[name]
	if l == nil {
		l = &line{
			turn: make(chan struct{}, 1), woken: make(chan struct{}, 1), skipped: make(chan struct{}, 1),
			members: make(map[string]int),
		}
		k.lines[name] = l
	}
	l.members[member]++
	return l
}

func (k *Keeper) leave(name, member string, l *line) {
	k.mu.Lock()
	defer k.mu.Unlock()
	l.members[member]--
	if l.members[member] == 0 {
		delete(l.members, member)
	}
	if len(l.members) == 0 {
		delete(k.lines, name)
	}
}

// Waiting returns the number of workers waiting at this node, by the consumer's name. It leaves out
// workers that also have a claim, because every node already knows about them.
func (k *Keeper) Waiting() map[string]int {
	state, now := k.FSM.Consumers(), k.now()
	k.mu.Lock()
	defer k.mu.Unlock()
	waiting := make(map[string]int, len(k.lines))
	for name, l := range k.lines {
		if c := state.Find(name); c != nil {
			waiting[name] = len(l.workersExcept(holdersOf(c, "", now)))
		}
	}
	return waiting
}

// wait returns true when another attempt is worthwhile: the consumer has changed, a lease or a
// pause has ended, an event is new or due, or it's time to advance. It returns false when ctx ends.
func (k *Keeper) wait(ctx context.Context, name string, l *line, at observation, advanceAt time.Time) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	arrived := make(chan error, 1)
	pause := k.untilFree(at.consumer)
	// If the next event isn't due, a new one would be due even later, and the lanes can't move past it.
	if at.next == nil && at.free {
		go func() { arrived <- k.awaitEvent(ctx, &at.consumer.Settings, at.last) }()
	}
	if at.next == nil && passesOver(&at.consumer.Settings) {
		pause = min(pause, time.Until(advanceAt))
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	due := time.NewTimer(pauseFor(k.untilDue(&at)))
	defer due.Stop()
	for {
		if state := k.FSM.Consumers(); state.Find(name) != at.consumer {
			return true, nil
		}
		select {
		case <-l.woken:
		case <-l.skipped:
			return true, nil
		case <-timer.C:
			return true, nil
		case <-due.C:
			left := k.untilDue(&at)
			if left <= 0 {
				return true, nil
			}
			due.Reset(pauseFor(left))
		case err := <-arrived:
			if ctx.Err() != nil {
				return false, nil
			}
			return err == nil, err
		case <-ctx.Done():
			return false, nil
		case <-k.life.Done():
			return false, nil
		}
	}
}

// pauseFor returns when to look at the clocks again, if an event is due after some time.
func pauseFor(left time.Duration) time.Duration {
	if left >= oncelog.MaxClaimWait {
		return left // The worker's next request looks again.
	}
	// Rounding up joins the events of a steady stream into fewer claims.
	return min(max(left, 0), lookAgainAfter).Truncate(timerMargin) + timerMargin
}

// awaitEvent waits until a consumer has an event after a position, or ctx ends. Await alone would
// also return for events that the consumer passes over and, if it has topic patterns, for other topics.
func (k *Keeper) awaitEvent(ctx context.Context, s *oncelog.ConsumerSettings, after uint64) error {
	for {
		last, err := k.Await(ctx, queryOf(s, after), after)
		if err != nil || ctx.Err() != nil || k.hasEvent(ctx, s, after) {
			return err
		}
		after = last
	}
}

// hasEvent reports whether the settings select an event after a position. It also returns true if the
// log can't be read, which leaves that error to the next read.
func (k *Keeper) hasEvent(ctx context.Context, s *oncelog.ConsumerSettings, after uint64) (found bool) {
	_, err := k.read(ctx, time.Time{}, queryOf(s, after), k.Store.LastID(), func(oncelog.Record) (more bool) {
		found = true
		return false
	})
	return found || err != nil
}

// untilFree returns the time until the next lease or pause ends.
func (k *Keeper) untilFree(c *consumer.Consumer) time.Duration {
	now, next := k.now(), uint64(math.MaxUint64)
	for _, claim := range c.Claims {
		if claim.Until > now {
			next = min(next, claim.Until)
		}
	}
	for _, lane := range c.Lanes {
		if lane.Wait > now {
			next = min(next, lane.Wait)
		}
	}
	for _, f := range c.Failing {
		if f.Aside && f.Wait > now {
			next = min(next, f.Wait)
		}
	}
	if next == math.MaxUint64 {
		return oncelog.MaxClaimWait
	}
	return min(time.Duration(next-now)*time.Millisecond+timerMargin, oncelog.MaxClaimWait)
}

// noteAsked records that a worker has asked for a consumer's events, if this node knows the
// consumer.
func (k *Keeper) noteAsked(name string) {
	if k.FSM.Consumers().Find(name) == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.asked[name] = time.Now()
}

// Asked returns how many seconds ago a worker last asked this node for events, by the consumer's
// name. It omits consumers without a request in the last minute.
func (k *Keeper) Asked() map[string]int {
	k.mu.Lock()
	defer k.mu.Unlock()
	ago := make(map[string]int, len(k.asked))
	for name, at := range k.asked {
		if since := time.Since(at); since < askedMemory {
			ago[name] = int(since / time.Second)
		} else if k.lines[name] == nil {
			delete(k.asked, name)
		}
	}
	for name := range k.lines {
		ago[name] = 0
	}
	return ago
}

// askedAt returns when a worker last asked any node for events, or the zero time if that was more
// than a minute ago.
func (k *Keeper) askedAt(name string) (at time.Time) {
	own := membership.Answer{Status: membership.Status{Asked: k.Asked()}, At: time.Now()}
	for _, a := range slices.AppendSeq([]membership.Answer{own}, maps.Values(k.Cluster.Answers())) {
		ago, asked := a.Asked[name]
		if t := a.At.Add(-time.Duration(ago) * time.Second); asked && t.After(at) && time.Since(t) < askedMemory {
			at = t
		}
	}
	return at
}
