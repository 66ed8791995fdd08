package raftlog

import (
	"sync"
	"time"
)

// StallLimit is how long one disk operation can take before the disk counts as hung.
const StallLimit = 10 * time.Second

// watchdogTicks is the number of intervals in a Watchdog's limit.
const watchdogTicks = 10

// Watchdog detects an operation that hangs. It only counts time while the process is running. After
// a pause, for example of a virtual machine, all of a process's timers have expired, although its
// disk may be fine. A Watchdog then counts only one of its ten intervals.
type Watchdog struct {
	interval time.Duration
	hangs    func()

	// mu guards the fields below.
	mu    sync.Mutex
	timer *time.Timer
	ticks int
	over  bool
}

// StartWatchdog calls hangs once after limit, unless the watchdog is stopped first.
func StartWatchdog(limit time.Duration, hangs func()) *Watchdog {
	w := &Watchdog{interval: limit / watchdogTicks, hangs: hangs}
	// The first tick uses w.timer, and could come before the assignment.
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(w.interval, w.tick)
	return w
}

// tick counts one interval, even if the timer fires late.
func (w *Watchdog) tick() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.over {
		return
	}
	w.ticks++
	if w.ticks < watchdogTicks {
		w.timer.Reset(w.interval)
		return
	}
	w.over = true
	w.hangs() // under mu, so that Stop can't return before this call
}

// Stop ends the watch. Once Stop has returned, hangs isn't called anymore.
func (w *Watchdog) Stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.over = true
	w.timer.Stop()
}
