//go:build long

package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/simnet"
)

// The new node is soon only half a second behind, but at this rate, that is far more than 128 entries.
func TestADistantNewNodeGetsItsVoteUnderLoad(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, func(c *Config) { c.stableTime = 0 })
		leader, _ := leaderOf(t, nodes)
		stored, _ := networks.Load(t)
		network := stored.(*simnet.Network)
		for _, n := range nodes {
			network.Delay(n.c.Name, "n4", 200*time.Millisecond)
			network.Delay("n4", n.c.Name, 200*time.Millisecond)
		}
		keepPublishing(t, leader, 120*time.Microsecond) // about 1,500 entries a second

		waiting, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		require.NoError(t, start(t, testNode(t, "n4", leader.GossipAddr())).WaitReady(waiting))
	})
}
