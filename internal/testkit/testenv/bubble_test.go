package testenv

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Without .ci/race-overlay, this usually crashes the race detector of Go 1.26.
func TestTimersOfABubbleCanFireAtTheSameTime(t *testing.T) {
	const goroutines, timers = 8, 3000
	var fired atomic.Int32
	Bubble(t, func(*testing.T) {
		var running sync.WaitGroup
		for range goroutines {
			running.Go(func() {
				for range timers {
					done := make(chan struct{})
					time.AfterFunc(0, func() { close(done) })
					<-done
					fired.Add(1)
				}
			})
		}
		running.Wait()
	})
	require.EqualValues(t, goroutines*timers, fired.Load())
}
