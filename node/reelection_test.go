package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/simnet"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/raftlog"
)

// slowVotesDisk applies the delay of its faults to terms and votes too, which take two syncs each.
type slowVotesDisk struct{ faultyDisk }

func (d slowVotesDisk) SetUint64(key []byte, value uint64) error {
	time.Sleep(2 * time.Duration(d.faults.delay.Load()))
	return d.Store.SetUint64(key, value)
}

func TestWritesResumeSoonAfterABriefNetworkFaultNextToAVerySlowFollower(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, others := leaderOf(t, startCluster(t, withHandovers, func(c *Config) {
			withFaults := c.disk
			c.disk = func(s raftlog.Store) raftlog.Store { return slowVotesDisk{withFaults(s).(faultyDisk)} }
		}))
		others[0].faults.delay.Store(int64(3 * time.Second))
		defer others[0].faults.delay.Store(0)
		var publishing sync.WaitGroup
		defer publishing.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		publishing.Go(func() {
			for i := 0; sleep.For(ctx, 100*time.Millisecond); i += 30 {
				_, _ = leader.publish(ctx, bulky(i, i+30))
			}
		})
		value, _ := networks.Load(t)
		network := value.(*simnet.Network)
		// The second time, the leader has already had one comeback.
		for i := range 2 {
			time.Sleep(5 * time.Second)
			for _, other := range others {
				network.Block(leader.c.Name, other.c.Name)
				network.Block(other.c.Name, leader.c.Name)
			}
			time.Sleep(time.Second)
			// The entries that were on their way are lost, so the leader has the longest log.
			for _, other := range others {
				network.Reset(leader.c.Name, other.c.Name)
			}
			network.Heal()
			healed := time.Now()
			_, err := others[1].publish(ctx, []oncelog.Event{someEvent(fmt.Sprint("after-", i))})
			require.NoError(t, err)
			require.Less(t, time.Since(healed), 3*time.Second)
		}
	})
}
