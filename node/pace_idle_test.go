package node

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestAnIdleClusterSendsLittleButFindsAPathThatDropsJumboFrames(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, others := leaderOf(t, startCluster(t, withHandovers))
		time.Sleep(11 * time.Second)
		var sent atomic.Int64
		holdUp(others[0], others[1:], func(size int) time.Duration {
			sent.Add(int64(size))
			return 0
		})
		const seconds = 15
		time.Sleep(seconds * time.Second)
		require.Less(t, sent.Load()/seconds, int64(12_000), "bytes per second between the followers")

		holdUp(leader, others, func(size int) time.Duration { return time.Duration(size/8500) * time.Minute })
		defer holdUp(leader, others, nil)
		require.Eventually(t, func() bool { return !leader.isLeading() }, 25*time.Second, 100*time.Millisecond)
	})
}
