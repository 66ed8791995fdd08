package loadgen

import (
	"context"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

// pacer spreads events evenly over time. Its schedule doesn't wait for late requests: after a
// stall, requests follow each other without delay until they have caught up with the schedule.
type pacer struct {
	// interval is the time between two events in nanoseconds, or 0 for no limit.
	interval float64

	mu sync.Mutex // guards scheduled
	// scheduled counts the events that wait has scheduled since start.
	scheduled int64
	start     time.Time
}

func newPacer(rate float64, start time.Time) *pacer {
	p := &pacer{start: start}
	if rate > 0 {
		p.interval = float64(time.Second) / rate
	}
	return p
}

// wait waits until the next n events are due, and returns that time. It returns an error if ctx
// ends first.
func (p *pacer) wait(ctx context.Context, n int) (due time.Time, err error) {
	if p.interval == 0 {
		return time.Now(), ctx.Err()
	}
	p.mu.Lock()
	due = p.start.Add(time.Duration(float64(p.scheduled) * p.interval))
	p.scheduled += int64(n)
	p.mu.Unlock()
	if early := time.Until(due); early > 0 {
		sleep.For(ctx, early)
	}
	return due, ctx.Err()
}
