package testenv

import (
	"os"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// enoughSeeds is how many seeds a simulation needs before it must have reached each of its rare states.
const enoughSeeds = 100

// Simulate calls run with one seed after another, each in a subtest and a [Bubble], until one fails. The first seed is
// that of [NewRand]. Simulate tries count seeds, unless ONCELOG_MINUTES is set. It then uses all cores for that long,
// or only tries the first seed if that is 0.
//
// The result reports whether so many seeds have passed that they must have reached each rare state.
func Simulate(t *testing.T, count int, run func(t *testing.T, seed uint64)) (isLong bool) {
	t.Helper()
	SkipShort(t)
	first := seedOf(t)
	workers, isDue := 1, func(i uint64) bool { return i < uint64(count) }
	if text := os.Getenv("ONCELOG_MINUTES"); text != "" {
		length, err := time.ParseDuration(text + "m")
		if err != nil {
			t.Fatalf("ONCELOG_MINUTES=%s: must be a number, such as 5 or 0.5", text)
		}
		end := time.Now().Add(length)
		workers, isDue = runtime.NumCPU(), func(i uint64) bool { return i == 0 || time.Now().Before(end) }
	}
	var taken atomic.Uint64
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for i := taken.Add(1) - 1; isDue(i) && !t.Failed(); i = taken.Add(1) - 1 {
				seed := first + i
				t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
					Bubble(t, func(t *testing.T) { run(t, seed) })
				})
			}
		})
	}
	running.Wait()
	tried := int(taken.Load()) - workers // each worker has taken one number too many
	if tried < enoughSeeds {
		t.Logf("a run of fewer than %d seeds may miss rare states", enoughSeeds)
		return false
	}
	return !t.Failed()
}
