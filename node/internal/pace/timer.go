package pace

import (
	"sync"
	"time"
)

// Reading summarizes the operations of one round, up to the latest one.
type Reading struct {
	// Mean weights each operation by its duration, because a long one delays everyone who arrives during it. It's 0
	// before the first operation.
	Mean  time.Duration
	Least time.Duration
	// Age is the time since the latest operation ended.
	Age time.Duration
}

// Timer measures an operation, of which only one runs at a time. Any goroutine may read it.
type Timer struct {
	scale Scale
	now   func() time.Time

	// mu guards the fields below.
	mu sync.Mutex
	// began is zero unless an operation is in progress. Its duration counts as if it were divided into parts.
	began time.Time
	parts int
	ended time.Time
	// slots divide the last round, the newest one first.
	slots [8]slot
	tally Tally
	// streakAt is when streak was last complete.
	streak   streak
	streakAt time.Time
}

type slot struct {
	began        time.Time
	least        time.Duration
	sum, squares float64
}

// NewTimer returns a timer without any operations.
func NewTimer(s Scale) *Timer { return &Timer{scale: s, now: time.Now} }

// partBytes is the size of a full entry of the Raft log.
const partBytes = 512 << 10

// Begin records the start of an operation that handles size bytes. A large operation counts as several, or a follower
// would seem slow whenever it catches up with large writes.
func (t *Timer) Begin(size int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.began = t.now()
	t.parts = max(1, size/partBytes)
}

// End records the end of the operation.
func (t *Timer) End() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.add(t.running())
}

// Record records an operation with a duration, instead of the one in progress, if any.
func (t *Timer) Record(took time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.add(took)
}

func (t *Timer) running() time.Duration {
	if t.began.IsZero() {
		return 0
	}
	return t.now().Sub(t.began) / time.Duration(t.parts)
}

func (t *Timer) add(took time.Duration) {
	took = max(took, 1) // a Mean of 0 would mean that nothing was measured
	t.began, t.ended = time.Time{}, t.now()
	if t.ended.Sub(t.slots[0].began) >= t.scale.Round/time.Duration(len(t.slots)) {
		t.tally.fade(float64(t.ended.Sub(t.slots[0].began)) / float64(t.scale.Round))
		copy(t.slots[1:], t.slots[:])
		t.slots[0] = slot{began: t.ended, least: took}
	}
	s := &t.slots[0]
	s.least = min(s.least, took)
	s.sum += float64(took)
	s.squares += float64(took) * float64(took)

	t.tally.add(took, t.scale)
	t.streak = t.streak.with(took, t.scale)
	if t.streak.isComplete(t.scale) {
		t.streakAt = t.ended
	}
}

// Tally returns how common long operations are. The one in progress can complete a streak.
func (t *Timer) Tally() Tally {
	t.mu.Lock()
	defer t.mu.Unlock()
	tally := t.tally
	tally.HadStreak = t.now().Sub(t.streakAt) < keptRounds*t.scale.Round || t.streak.with(t.running(), t.scale).isComplete(t.scale)
	return tally
}

// Read returns the latest figures. They don't fade, because a pause after a failed probe would look like a recovery.
func (t *Timer) Read() Reading {
	t.mu.Lock()
	defer t.mu.Unlock()
	r := Reading{Least: t.slots[0].least, Age: t.now().Sub(t.ended)}
	var sum, squares float64
	for _, s := range t.slots {
		if s.sum > 0 && t.ended.Sub(s.began) < t.scale.Round {
			sum += s.sum
			squares += s.squares
			r.Least = min(r.Least, s.least)
		}
	}
	r.Mean = time.Duration(squares / max(sum, 1))
	// An operation that hangs must count before it ends.
	if running := t.running(); running > r.Mean {
		r.Mean, r.Age = running, 0
	}
	return r
}
