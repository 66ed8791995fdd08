package raftlog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// If a process was paused for a long time, its timer has expired when it resumes. This counts as
// one tick, as if the timer had been on time.
func TestATimeStoppedIsNoTimeHung(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hung := 0
		w := StartWatchdog(time.Minute, func() { hung++ })
		for range watchdogTicks - 1 {
			w.tick()
			require.Zero(t, hung)
		}
		w.tick()
		w.tick()
		time.Sleep(time.Hour)
		require.Equal(t, 1, hung, "it tells once")
	})
}

func TestAnOperationThatEndsDoesNotHang(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		hung := 0
		w := StartWatchdog(time.Minute, func() { hung++ })
		time.Sleep(59 * time.Second)
		w.Stop()
		time.Sleep(time.Hour)
		require.Zero(t, hung)
	})
}
