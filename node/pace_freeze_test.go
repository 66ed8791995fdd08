package node

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/raftlog"
)

// freezingDisk takes 30 ms for 2% of its writes. If frozen has its node's name, it also stops for 1 s in every 3.
type freezingDisk struct {
	raftlog.Store
	random *rand.Rand
	name   string
	frozen *atomic.Value
}

func (d freezingDisk) StoreLogs(logs []*raft.Log) error {
	if d.random.IntN(50) == 0 {
		time.Sleep(30 * time.Millisecond)
	}
	if d.frozen.Load() == d.name {
		time.Sleep(time.Until(time.Now().Truncate(3 * time.Second).Add(time.Second)))
	}
	return d.Store.StoreLogs(logs)
}

func TestALeaderWhoseDiskKeepsFreezingHandsOver(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		var frozen atomic.Value
		leader, others := leaderOf(t, startCluster(t, withHandovers, func(c *Config) {
			random, name := rand.New(rand.NewPCG(uint64(len(c.Join)), 0)), c.Name
			c.disk = func(s raftlog.Store) raftlog.Store { return freezingDisk{s, random, name, &frozen} }
		}))
		trickle(t, others[0].Node, 50*time.Millisecond)
		time.Sleep(3 * time.Second)
		frozen.Store(leader.c.Name)
		require.Eventually(t, func() bool { return !leader.isLeading() }, 15*time.Second, 100*time.Millisecond)
		awaitStatus(t, others[0].Node, advises("The disk of "+leader.c.Name+" is slow"))
	})
}
