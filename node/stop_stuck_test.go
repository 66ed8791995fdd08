package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/simnet"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// The leader's links carry its heartbeats, but no large entry. So it keeps its term, and commits nothing.
func TestALeaderThatCannotCommitStillStops(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, publisher := range []string{"leader", "follower"} {
		t.Run(publisher, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				leader, others := leaderOf(t, startCluster(t))
				stored, _ := networks.Load(t)
				network := stored.(*simnet.Network)
				for _, n := range others {
					network.Throttle(leader.c.Name, n.c.Name, 10_000)
				}
				time.AfterFunc(time.Minute, network.Heal) // so that the test fails instead of hanging
				via := map[string]*restartable{"leader": leader, "follower": others[0]}[publisher]
				large := someEvent("large")
				large.Payload = fmt.Appendf(nil, `{"text":"%s"}`, bytesOf('x', 200_000))
				require.NoError(t, via.enqueue([]oncelog.Event{large}))
				time.Sleep(time.Second)
				require.Greater(t, leader.group.LastIndex(), leader.group.CommitIndex())

				begin := time.Now()
				require.NoError(t, leader.Close())
				require.Less(t, time.Since(begin), drainPatience+5*time.Second)
				publishNew(t, others[0].Node, "with the next leader")
			})
		})
	}
}
