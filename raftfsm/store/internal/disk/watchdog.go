package disk

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// watchTicks is the number of intervals in a watchdog's limit.
	watchTicks = 100
	// forgivenTicks is how many intervals of waiting are forgiven for each interval without any. A disk that
	// needs seconds for every call is as bad as a hung one, but occasional slow calls must not add up.
	forgivenTicks = 4
)

// Watch calls hangs once callers have waited for the disk for limit, with hardly a break. After stop has
// returned, hangs isn't called anymore. Only one watch may run at a time.
func (w WatchedFS) Watch(limit time.Duration, hangs func()) (stop func()) {
	dog := &watchdog{calls: w.calls, interval: limit / watchTicks, hangs: hangs}
	dog.mu.Lock()
	defer dog.mu.Unlock()
	// The lock keeps the first tick from using timer before it's set.
	dog.timer = time.AfterFunc(dog.interval, dog.tick)
	return dog.stop
}

type watchdog struct {
	calls    *diskCalls
	interval time.Duration
	hangs    func()

	// mu guards the fields below.
	mu      sync.Mutex
	timer   *time.Timer
	waited  int
	stopped bool
}

// tick counts one interval, even if the timer fires late.
func (w *watchdog) tick() {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	// Stopping the timer doesn't cancel a tick that is already waiting for the lock.
	case w.stopped:
		return
	case w.calls.isStuck():
		w.waited++
	default:
		w.waited = max(w.waited-forgivenTicks, 0)
	}
	if w.waited < watchTicks {
		w.timer.Reset(w.interval)
	} else {
		w.hangs()
	}
}

func (w *watchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	w.timer.Stop()
}

// diskCalls counts the calls to the disk that are in progress. A new call belongs to the current round,
// and the next round only begins when the previous one has no calls left. So two counters are enough.
type diskCalls struct {
	round   atomic.Uint32
	running [2]atomic.Int32
}

// diskCall is a call in progress.
type diskCall struct{ running *atomic.Int32 }

func (d *diskCalls) begin() diskCall {
	running := &d.running[d.round.Load()%2]
	running.Add(1)
	return diskCall{running}
}

func (c diskCall) end() { c.running.Add(-1) }

// isStuck reports whether a call has been in progress ever since isStuck last returned false.
func (d *diskCalls) isStuck() bool {
	// Only the previous round counts. A busy but healthy disk may always have calls in the current one.
	if d.running[(d.round.Load()-1)%2].Load() > 0 {
		return true
	}
	d.round.Add(1)
	return false
}
