// Package loglimit keeps events that clients and other nodes cause from flooding a log.
package loglimit

import (
	"sync"
	"time"
)

// Limiter decides which events to log. It is safe for concurrent use.
type Limiter struct {
	// mu guards the fields below.
	mu   sync.Mutex
	last time.Time
	// skipped counts the events that weren't logged since last.
	skipped int
}

// Allow reports whether to log an event that happens now, because the last one was logged at least
// an interval ago. It also returns how many events were skipped since then.
func (l *Limiter) Allow(interval time.Duration) (skipped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.last) < interval {
		l.skipped++
		return 0, false
	}
	skipped = l.skipped
	l.last = time.Now()
	l.skipped = 0
	return skipped, true
}
