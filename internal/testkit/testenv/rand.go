package testenv

import (
	"cmp"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"
)

// Rand generates a test's random numbers. It's safe for concurrent use, but the seed doesn't decide
// which goroutine gets which number.
type Rand struct{ *rand.Rand }

// NewRand returns a generator with the seed in ONCELOG_SEED, and logs the seed. Without that variable, it takes
// RAPID_SEED, which CI derives from the commit, or else a random seed.
func NewRand(t testing.TB) Rand {
	t.Helper()
	return Rand{rand.New(&lockedSource{source: rand.NewPCG(seedOf(t), 0)})}
}

func seedOf(t testing.TB) uint64 {
	t.Helper()
	seed := uint64(rand.Uint32())
	if text := cmp.Or(os.Getenv("ONCELOG_SEED"), os.Getenv("RAPID_SEED")); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("ONCELOG_SEED=%s: must be a whole number, such as 301", text)
		}
	}
	t.Logf("ONCELOG_SEED=%d", seed)
	return seed
}

// Duration returns a duration of at least 0, and less than limit.
func (r Rand) Duration(limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}

type lockedSource struct {
	// mu guards source.
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}
