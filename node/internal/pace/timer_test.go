package pace

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func operate(t *Timer, size int, took time.Duration) {
	t.Begin(size)
	time.Sleep(took)
	t.End()
}

func TestATimerWeightsEachOperationByItsDuration(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		timer := NewTimer(scale)
		require.Zero(t, timer.Read().Mean)
		for range 200 {
			operate(timer, 100, ms)
		}
		operate(timer, 100, 200*ms)
		require.Equal(t, Reading{Mean: 100*ms + ms/2, Least: ms}, timer.Read())
		for range 1000 {
			operate(timer, 100, ms)
		}
		require.Equal(t, ms, timer.Read().Mean, "the slow one is over a round ago")
	})
}

func TestAnOperationThatHangsCounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		timer := NewTimer(scale)
		operate(timer, 100, ms)
		timer.Begin(100)
		time.Sleep(3 * time.Second)
		require.Equal(t, Reading{Mean: 3 * time.Second, Least: ms}, timer.Read())
	})
}

func TestAPauseAfterAFailedProbeIsNoRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		timer := NewTimer(scale)
		timer.Record(time.Second)
		time.Sleep(time.Minute)
		require.Equal(t, Reading{Mean: time.Second, Least: time.Second, Age: time.Minute}, timer.Read())
	})
}

func TestCatchingUpNeitherProvesNorExcusesSlowness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		healthy, slow := NewTimer(scale), NewTimer(scale)
		operate(healthy, 8<<20, 80*ms) // 100 MiB per second
		operate(slow, 8<<20, time.Second)
		require.Less(t, healthy.Read().Mean, scale.Floor)
		require.Greater(t, slow.Read().Mean, scale.Floor)
	})
}
