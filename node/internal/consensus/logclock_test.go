package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// Consumers' leases expire by this time, so it must not advance while workers can't reach the log.
func TestTheLogsOwnTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c logClock
		c.begin(1, 0)()
		time.Sleep(10 * time.Second)
		require.Equal(t, 10*time.Second, c.time(1, 0), "an idle log has time too")

		end := c.begin(1, 0)
		time.Sleep(100 * time.Millisecond)
		later := c.begin(1, 0)
		time.Sleep(15 * time.Second) // the disk hangs
		require.Equal(t, 11*time.Second, c.time(1, 0), "an entry may take a second")
		end()
		later()
		time.Sleep(time.Second)
		require.Equal(t, 12*time.Second, c.time(1, 0))

		time.Sleep(time.Hour) // the process is paused
		require.Equal(t, 12*time.Second+maxStep, c.time(1, 0))

		time.Sleep(time.Hour) // another node leads, and then this one leads again
		c.begin(3, 13*time.Second)()
		time.Sleep(time.Second)
		require.Equal(t, 14*time.Second, c.time(3, 0), "it goes on where the state machine was")
		require.Equal(t, 20*time.Second, c.time(3, 20*time.Second), "never below what was applied")

		time.Sleep(time.Hour) // this node leads once more, and reads the time before it has opened its term
		require.Equal(t, 21*time.Second, c.time(5, 21*time.Second))
		var first logClock
		require.Equal(t, 22*time.Second, first.time(7, 22*time.Second))
	})
}

// Only the third leader has heard how far the first one had counted. The second one has granted holds by
// its own, earlier time.
func TestTheLogsTimeDoesNotJumpAfterTwoChangesOfLeader(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, first *simNode, others []*simNode) {
		const hour = 3_600_000
		second, third := others[0], others[1]
		third.group.HearTick(first.group.CurrentTerm(), hour)
		require.NoError(t, first.group.HandOver(t.Context(), second.server()))
		require.Equal(t, second.id, w.settle().id)
		require.NoError(t, second.group.HandOver(t.Context(), third.server()))
		require.Equal(t, third.id, w.settle().id)
		require.Less(t, third.group.Tick(), uint64(hour/2))
	})
}
