package consensus

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A vote with syncs of 300 ms takes 1.8 s, and an election usually times out after at most 1.5 s.
func TestAnElectionAllowsForASlowVote(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		slowNodes int
		limit     time.Duration
	}{"one slow disk": {1, 10 * time.Second}, "only slow disks": {2, 30 * time.Second}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for range 5 {
				withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
					for _, n := range others[:test.slowNodes] {
						n.disk.slowSync.Store(int64(300 * time.Millisecond))
					}
					w.write(leader)
					leader.silence(true)
					began := time.Now()
					next := w.awaitLeader(leader)
					require.Less(t, time.Since(began), test.limit)
					require.Equal(t, w.timing.Election, next.group.ReloadableConfig().ElectionTimeout, "it's back to normal")
				})
			}
		})
	}
}
