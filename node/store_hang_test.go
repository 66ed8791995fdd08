package node

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// tablesBehind returns a file system whose writes to tables wait at a barrier.
func tablesBehind(b *barrier) vfs.FS {
	return errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if isTable(op) && op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			b.pass()
		}
		return nil
	}))
}

// The leader's store hangs, but its log doesn't, because it may be on another disk. The leader
// can't apply anything and must stop.
func TestAStoreThatHangsStopsItsNode(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		disk := new(barrier)
		nodes := startCluster(t, func(c *Config) {
			if c.Name == "n1" {
				c.MemTableBytes = 1 << 20
				c.store = func(o *store.Options) { o.FS = tablesBehind(disk) }
			}
		})
		handOver(t, nodes[1].Node, "n1")
		ended := make(chan error, 1)
		go func() { ended <- nodes[0].Run(context.Background()) }()
		load := startLoad(t, nodes[1].Node, "through a follower-")
		defer load.end()
		defer disk.open()
		disk.shut()
		for i := range 10 { // more than the memtables hold
			require.NoError(t, nodes[1].enqueue(largeEvents(fmt.Sprint(i), 1000)))
		}
		err := <-ended // the disk still hangs at this point
		nodes[0].failed = true
		require.ErrorContains(t, err, "the disk hangs")
		require.ErrorContains(t, err, nodes[0].group.StorePath)
		load.await(t, 50)
	})
}

// The store waits for its disk for a while. The node still reports its status and reaches the other
// nodes.
func TestAStoreThatWaitsHoldsUpNoStatus(t *testing.T) {
	t.Parallel()
	disk := new(barrier)
	c := testNode(t, "alone")
	c.MemTableBytes, c.RequestTimeout = 1<<20, 10*time.Minute // so that a slow node accepts all events, too
	var stalled atomic.Bool
	c.store = func(o *store.Options) {
		o.FS = tablesBehind(disk)
		report := o.OnStall
		o.OnStall = func(waiting bool) { report(waiting); stalled.Store(waiting) }
	}
	n := start(t, c)
	awaitReady(t, n)
	disk.shut()
	defer disk.open()
	for i := range 15 {
		require.NoError(t, n.enqueue(largeEvents(fmt.Sprint(i), 1000)))
	}
	applied := func() uint64 { return n.group.Store.Applied().Index }
	require.Eventually(t, stalled.Load, time.Minute, time.Millisecond, "the store waits")
	asked := make(chan string, 4)
	for what, ask := range map[string]func(){
		"status":     func() { n.status() },
		"statistics": func() { _, _ = n.service().Stats(t.Context(), oncelog.Stale) },
		"retention":  func() { n.group.FSM.Retention() },
		"dialling": func() {
			if conn, err := n.dialer.DialCalls(t.Context(), n.dir.Identity().NodeID); err == nil {
				_ = conn.Close()
			}
		},
	} {
		go func() { ask(); asked <- what }()
	}
	var answered []string
	for range 4 {
		select {
		case what := <-asked:
			answered = append(answered, what)
		case <-time.After(time.Minute):
			require.Len(t, answered, 4, "the others wait for the disk")
		}
	}
	require.Less(t, applied(), n.group.CommitIndex(), "the store still waits")
}

// Some entries need work that grows with the state, and other programs may want the CPU. A node that
// stopped for that would stop at each start, too.
func TestABusyNodeIsNotTakenForAHungDisk(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := testNode(t, "alone")
		c.RequestTimeout = time.Minute
		n, log := startMetered(t, c)
		done := make(chan struct{})
		work := sync.OnceFunc(func() { time.Sleep(raftlog.StallLimit + time.Second); close(done) })
		n.group.FSM.OnConsumers(func([]string) { work() }) // it's called while an entry is applied
		_, err := log.Consumer(t.Context(), "slow", oncelog.ConsumerSettings{Topics: []string{"usage"}})
		require.NoError(t, err)
		<-done
		_, err = n.Publish(t.Context(), someEvent("a"))
		require.NoError(t, err)
	})
}

// Someone stops a node while its store's disk hangs.
func TestADiskThatHangsKeepsNoNodeFromStopping(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		disk := new(barrier)
		c := testNode(t, "alone")
		c.store = func(o *store.Options) { o.FS = tablesBehind(disk) }
		n, err := New(c)
		require.NoError(t, err)
		_, err = n.service().PublishBatch(t.Context(), []oncelog.Event{someEvent("a")})
		require.NoError(t, err)
		disk.shut()
		require.ErrorContains(t, n.Close(), "the disk hangs")
		disk.open()
		awaitReleased(t, c.DataDir)
	})
}
