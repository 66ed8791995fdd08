package loadgen

import (
	"context"
	"sync"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

// Meter counts a load's acknowledged events while it runs, and measures the longest time without an
// acknowledgment. Use its Record as [Config.History]. The zero value is ready to use.
type Meter struct {
	// mu guards the fields below.
	mu    sync.Mutex
	acked int64
	// last is the time of the latest acknowledgment. gap is the longest time between two
	// acknowledgments since ResetGap.
	last time.Time
	gap  time.Duration
}

// Record records the end of an operation. It ignores operations that weren't acknowledged.
func (m *Meter) Record(op Operation) {
	if op.Outcome != Stored && op.Outcome != Duplicate {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if !m.last.IsZero() {
		m.gap = max(m.gap, now.Sub(m.last))
	}
	m.last = now
	m.acked++
}

// Acked returns the number of acknowledged events.
func (m *Meter) Acked() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.acked
}

// ResetGap forgets the gaps so far. It returns the number of acknowledged events.
func (m *Meter) ResetGap() (acked int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.gap = 0
	return m.acked
}

// LongestGap returns the longest time without an acknowledgment since ResetGap. It doesn't include
// a gap that hasn't ended yet.
func (m *Meter) LongestGap() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.gap
}

// WaitAcked waits until the given number of events are acknowledged. It returns an error if ctx
// ends first.
func (m *Meter) WaitAcked(ctx context.Context, acked int64) error {
	const interval = 5 * time.Millisecond
	for m.Acked() < acked {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		sleep.For(ctx, interval)
	}
	return nil
}
