package node

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Without the handover, a slow disk that doesn't hang only costs time: no client sees an error, no node
// stops, and there is no election. A slow follower doesn't delay the other nodes, and catches up when its
// disk is fast again.
func TestASlowDiskIsOnlySlow(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, who := range []string{"leader", "follower"} {
		t.Run(who, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				nodes := startCluster(t)
				leader, others := leaderOf(t, nodes)
				slow := leader
				if who == "follower" {
					slow = others[0]
				}
				term := leader.group.CurrentTerm()
				loads := []*load{startLoad(t, leader.Node, "a-"), startLoad(t, others[0].Node, "b-"), startLoad(t, others[1].Node, "c-")}
				disk := slow.faults
				disk.delay.Store(int64(200 * time.Millisecond))
				time.Sleep(3 * time.Second)
				for _, l := range loads {
					l.await(t, 10)
				}
				disk.delay.Store(0)
				var acked int64
				for _, l := range loads {
					l.end()
					require.Empty(t, l.errs, "clients see latency, not errors")
					acked += l.acked.Load()
				}
				require.GreaterOrEqual(t, awaitSameState(t, nodes).Unique, uint64(acked))
				require.Equal(t, term, leader.group.CurrentTerm(), "nobody else had to lead")
				for _, n := range nodes {
					require.NoError(t, n.Node.failed())
				}
			})
		})
	}
}

// A leader whose disk is too slow for the load rejects events that don't fit into its queue. It
// stores exactly the events that it has accepted.
func TestASlowDiskFillsNoMemory(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, func(c *Config) { c.QueueBytes, c.RequestTimeout = minQueueBytes, 10*time.Minute })
		leader, _ := leaderOf(t, nodes)
		payload := fmt.Appendf(nil, `{"text":"%s"}`, bytesOf('x', oncelog.MaxPayloadBytes-100))
		// The disk waits for the first rejection. With a fixed delay, it could keep up with slow publishers.
		disk := leader.faults
		disk.shut()
		const requests, size = 14, 3 << 20
		errs := make([]error, requests)
		var publishing sync.WaitGroup
		for i := range requests {
			publishing.Go(func() {
				e := someEvent(fmt.Sprintf("great-%d", i))
				e.Payload = payload
				es := []oncelog.Event{e, e, e}
				es[1].EventID += "-b"
				es[2].EventID += "-c"
				_, errs[i] = leader.publish(t.Context(), es)
				disk.open()
			})
		}
		publishing.Wait()
		stored := uint64(0)
		for _, err := range errs {
			if err == nil {
				stored += 3
				continue
			}
			require.ErrorIs(t, err, oncelog.ErrQueueFull)
		}
		require.Positive(t, stored)
		require.Less(t, stored, uint64(3*requests), "%d requests of %d bytes do not fit", requests, size)
		require.Equal(t, stored, awaitSameState(t, nodes).Unique)
		_, err := leader.publish(t.Context(), []oncelog.Event{someEvent("later")})
		require.NoError(t, err)
	})
}
