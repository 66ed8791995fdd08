package aggregate

import (
	"context"
	"io/fs"
	"math"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/node/internal/cgroup"
)

const (
	// maxCredit is how much unused time a queue can save. It lets a lone small read run without a rest.
	maxCredit = 5 * time.Millisecond
	// maxRest limits the debt after a step that has waited for a slow disk. A queue that is alone rests for that long.
	maxRest = time.Second
	// restInterval is how often a queue that rests checks its credit.
	restInterval = time.Millisecond
	// quotaInterval is how often the CPU limit is read, because it can change while the process runs.
	quotaInterval = time.Second
)

// cores gives reads the CPU time that writes don't need. Go has no priorities, and while all cores run scans, it only
// looks at the network every 10 ms. So reads work in short steps, and each step waits for a turn.
//
// The cores that [demand] leaves of the quota are the budget. Small reads, long lists, other large reads and the index's
// builder each have a queue, which is a token bucket: it earns its part of the budget, plus what the others don't use, and
// pays for the time of its turns. A queue rests while it's in debt, and never has more turns than the budget has cores,
// rounded up. Lists have their own queue, because with the index, their steps can be far shorter than a total's.
//
// For example, on two cores:
//
//	writes    budget    a large total alone              next to a crowd of small reads
//	none      2         uses both cores                  shares both cores, and nobody rests
//	light     1         uses one core without rests      rests for 2 ms after a step of 2 ms
//	bulk      0.4       rests for 3 ms after that step   rests for 8 ms
type cores struct {
	count int

	// mu guards the other fields, including the queues.
	mu                           sync.Mutex
	small, lists, large, builder queue
	demand                       demand
	budget                       float64
	// quota is how many cores the node may use on average. It's at most count.
	quota float64
	// settledAt is the time up to which the queues have earned and paid.
	settledAt time.Time
	// hasAlarm means that a timer will look at the resting queues again.
	hasAlarm bool
}

// queue is one kind of work that waits for turns.
type queue struct {
	cores *cores
	// waiting has a channel for each waiter, the oldest first. Closing it gives that waiter a turn.
	waiting []chan struct{}
	// turns is how many turns are taken.
	turns  int
	credit time.Duration
}

func newCores(n int, applied func() uint64) *cores {
	c := &cores{count: n, quota: float64(n)}
	c.demand = demand{applied: applied, busy: func() time.Duration { return 0 }}
	for _, q := range c.queues() {
		q.cores = c
	}
	return c
}

func (c *cores) queues() [4]*queue { return [...]*queue{&c.small, &c.lists, &c.large, &c.builder} }

// watchQuota follows the CPU limit until ctx ends. root is the root of the file system. A process that exceeds its
// limit is stopped for the rest of the period, along with its writes.
func (c *cores) watchQuota(ctx context.Context, root fs.FS) {
	for {
		quota := min(cgroup.CPUQuota(root), float64(c.count))
		// This isn't an update, which would make demand believe that reads have been running.
		c.mu.Lock()
		c.quota = quota
		c.mu.Unlock()
		if !sleep.For(ctx, quotaInterval) {
			return
		}
	}
}

// run is a [store.Pace]: it calls step during a turn.
func (q *queue) run(ctx context.Context, step func() error) error {
	if err := q.awaitTurn(ctx); err != nil {
		return err
	}
	// If the next turn is free, this goroutine would otherwise keep its core until Go preempts it.
	defer runtime.Gosched()
	defer q.endTurn()
	return step()
}

// restAfter is for work that can't be divided into steps, and has run without a turn since begin. It pays during a
// turn, so that a crowd of such work continues one at a time.
func (q *queue) restAfter(ctx context.Context, begin time.Time) error {
	took := time.Since(begin)
	var isIdle bool
	q.cores.update(func() { isIdle = q.cores.isIdle() })
	if isIdle {
		return nil
	}
	return q.run(ctx, func() error {
		q.cores.update(func() { q.credit -= took })
		return nil
	})
}

// awaitTurn takes a turn, unless ctx ends first. The caller must then call endTurn.
func (q *queue) awaitTurn(ctx context.Context) error {
	if err := context.Cause(ctx); err != nil {
		return err // select would pick a free turn half of the time
	}
	turn := make(chan struct{})
	q.cores.update(func() { q.waiting = append(q.waiting, turn) })
	select {
	case <-turn:
		return nil
	case <-ctx.Done():
		q.cores.update(func() { q.withdraw(turn) })
		return context.Cause(ctx)
	}
}

func (q *queue) endTurn() { q.cores.update(func() { q.turns-- }) }

// withdraw removes a waiter, or takes back the turn that it has just received.
func (q *queue) withdraw(turn chan struct{}) {
	i := slices.Index(q.waiting, turn)
	if i < 0 {
		q.turns--
		return
	}
	q.waiting = slices.Delete(q.waiting, i, i+1)
}

// usable returns how many turns a queue can have at the moment.
func (c *cores) usable() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int(math.Ceil(c.budget))
}

// update makes a change to the queues, and hands out the turns that are free afterward.
func (c *cores) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settle(time.Now())
	change()
	for _, q := range c.queues() {
		for len(q.waiting) > 0 && q.credit >= 0 && float64(q.turns) < c.budget {
			close(q.waiting[0])
			q.waiting = q.waiting[1:]
			q.turns++
		}
		// Without a debt, the end of a turn leads here again.
		if len(q.waiting) > 0 && q.credit < 0 && !c.hasAlarm {
			c.hasAlarm = true
			time.AfterFunc(restInterval, func() { c.update(func() { c.hasAlarm = false }) })
		}
	}
}

// settle brings the budget and the credits up to date.
func (c *cores) settle(now time.Time) {
	elapsed := max(now.Sub(c.settledAt), 0)
	c.settledAt = now
	c.demand.measure(now, elapsed)
	c.budget = c.demand.leftOf(float64(c.count), c.quota, now)
	queues := c.queues()
	if c.isIdle() {
		for _, q := range queues {
			q.credit = maxCredit
		}
		return
	}
	elapsed = min(elapsed, time.Hour) // any longer time has the same effect, but could overflow
	for _, q := range queues {
		q.credit -= time.Duration(q.turns) * elapsed
	}
	c.distribute(c.earnedIn(elapsed))
	for _, q := range queues {
		q.credit = max(q.credit, -c.earnedIn(maxRest))
	}
}

// distribute divides the budget's time among the queues. The builder gets most of it, because each event that the index
// lacks makes every read dearer. While it keeps up, it leaves nearly all to the others.
func (c *cores) distribute(income time.Duration) {
	income -= c.builder.earn(income * 3 / 4)
	income -= c.small.earn(income / 2)
	income -= c.lists.earn(income / 2)
	for _, q := range [...]*queue{&c.large, &c.lists, &c.small, &c.builder} {
		income -= q.earn(income)
	}
}

// earn adds as much of an offer to the credit as fits, and returns that.
func (q *queue) earn(offer time.Duration) time.Duration {
	earned := min(offer, maxCredit-q.credit)
	q.credit += earned
	return earned
}

// isIdle reports whether the writes need no core, so that a rest would help nobody.
func (c *cores) isIdle() bool { return c.budget == float64(c.count) }

func (c *cores) earnedIn(d time.Duration) time.Duration { return time.Duration(c.budget * float64(d)) }
