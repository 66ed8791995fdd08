package monitor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGapIsTheTimeThatEventsWaitedForTheNextLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		term := uint64(7)
		p := &Publications{Term: func() uint64 { return term }}
		publish := func(d time.Duration) {
			begin := p.Begin()
			time.Sleep(d)
			p.End(begin, true)
		}
		publish(3 * time.Millisecond)
		require.Zero(t, p.Status().GapTerm)

		// The first publication is acknowledged 5 ms after the second one began, and then the
		// leader is lost.
		first, second := p.Begin(), p.Begin()
		time.Sleep(5 * time.Millisecond)
		p.End(first, true)
		term = 0
		time.Sleep(20 * time.Millisecond)
		term = 8
		require.True(t, p.Status().Waiting)
		time.Sleep(2 * time.Millisecond)
		p.End(second, true)
		s := p.Status()
		require.Equal(t, uint64(8), s.GapTerm)
		require.Equal(t, 22*time.Millisecond, s.Gap)
		require.False(t, s.Waiting)

		publish(time.Second)
		require.Equal(t, 22*time.Millisecond, p.Status().Gap, "that was no change of leader")

		// While no publication is waiting, there is no gap, no matter how long the cluster has no
		// leader.
		term = 0
		time.Sleep(time.Minute)
		term = 9
		publish(3 * time.Millisecond)
		require.Equal(t, uint64(8), p.Status().GapTerm)
	})
}

func TestQuantiles(t *testing.T) {
	t.Parallel()
	require.Zero(t, quantile(make([]uint64, latencyBuckets), 0.5))
	for _, d := range []time.Duration{time.Millisecond, 37 * time.Millisecond, 9 * time.Second} {
		counts := make([]uint64, latencyBuckets)
		counts[bucketOf(d)]++
		require.InEpsilon(t, d, quantile(counts, 0.99), 0.1)
	}
	require.Equal(t, latencyBuckets-1, bucketOf(time.Hour))
	require.Zero(t, bucketOf(0))
}

func TestLatenciesOfANodeThatHasStartedAnew(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ before, now, want []uint64 }{
		{[]uint64{1, 5}, []uint64{1, 7, 2}, []uint64{0, 2, 2}},
		{[]uint64{1, 5}, []uint64{1, 4, 2}, []uint64{1, 4, 2}},
		{[]uint64{1, 5}, []uint64{2}, []uint64{2, 0, 0}},
	} {
		counts := make([]uint64, 3)
		addNew(counts, test.before, test.now)
		require.Equal(t, test.want, counts)
	}
}
