package consensus

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// Timing.Check must reject everything that Raft would reject.
func TestRaftAcceptsEveryValidTiming(t *testing.T) {
	t.Parallel()
	for _, timing := range []Timing{
		{Heartbeat: minHeartbeat, Election: minHeartbeat, Lease: minHeartbeat / 2},
		{Heartbeat: maxElection, Election: maxElection, Lease: maxElection},
	} {
		require.NoError(t, timing.Check())
		c := raft.DefaultConfig()
		c.LocalID, c.LeaderLeaseTimeout = "n1", timing.Lease
		c.HeartbeatTimeout, c.ElectionTimeout = timing.raft()
		require.NoError(t, raft.ValidateConfig(c))
	}
}
