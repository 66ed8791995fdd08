package scenarios

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// racing is an event that was sent to all three nodes at the same time.
type racing struct {
	key        oncelog.Key
	begin, end time.Time
	receipts   []oncelog.Receipt
	// errs has the errors, keyed by node name.
	errs map[string]error
}

// race sends one event to all nodes at the same time.
func race(ctx context.Context, c *cluster.Cluster, e oncelog.Event) racing {
	r := racing{key: e.Key(), begin: time.Now(), errs: make(map[string]error)}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, n := range c.Nodes() {
		asking.Go(func() {
			receipt, err := n.Client().Publish(ctx, e)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				r.errs[n.Name()] = err
				return
			}
			r.receipts = append(r.receipts, receipt)
		})
	}
	asking.Wait()
	r.end = time.Now()
	return r
}

// raceThrough sends events to all nodes while during runs. Several events are in progress at a
// time. during can call reach to wait until the given number of further events have a response.
func raceThrough(t *testing.T, c *cluster.Cluster, topic string, during func(reach func(more int64))) []racing {
	t.Helper()
	const lanes = 8
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var mu sync.Mutex
	var raced []racing
	var next, done atomic.Int64
	var stop atomic.Bool
	var racers sync.WaitGroup
	for range lanes {
		racers.Go(func() {
			for !stop.Load() {
				r := race(ctx, c, rig.Event(topic, fmt.Sprint(next.Add(1))))
				mu.Lock()
				raced = append(raced, r)
				mu.Unlock()
				done.Add(1)
			}
		})
	}
	// The racers must end even if during fails the test.
	defer racers.Wait()
	defer stop.Store(true)
	during(func(more int64) {
		want := done.Load() + more
		require.NoError(t, c.Await(ctx, "ids to be answered", func(context.Context) error {
			if got := done.Load(); got < want {
				return fmt.Errorf("%d of %d", got, want)
			}
			return nil
		}))
	})
	stop.Store(true)
	racers.Wait()
	return raced
}

// requireOneStored requires that each event was stored once, and that only the node fallen returned
// errors. It returns how many events were in progress at the given time.
func requireOneStored(t *testing.T, raced []racing, fallen string, at time.Time) (underWay int) {
	t.Helper()
	for _, r := range raced {
		stored := 0
		for _, receipt := range r.receipts {
			require.Equal(t, r.receipts[0].ID, receipt.ID, "%v", r.key)
			require.False(t, receipt.Conflict)
			if receipt.Status == oncelog.Stored {
				stored++
			}
		}
		for name, err := range r.errs {
			require.Equal(t, fallen, name, "%v at %s: %v", r.key, name, err)
		}
		// The response "stored" may have been lost with the fallen node.
		require.LessOrEqual(t, stored, 1, "%v", r.key)
		require.GreaterOrEqual(t, stored+len(r.errs), 1, "%v", r.key)
		if r.begin.Before(at) && r.end.After(at) {
			underWay++
		}
	}
	return underWay
}

// requireAllOnce requires that all nodes have each event once, with the id in its receipts.
func requireAllOnce(t *testing.T, c *cluster.Cluster, raced []racing) {
	t.Helper()
	contents, err := c.Contents(t.Context())
	require.NoError(t, err)
	require.NoError(t, c.Check(t.Context()))
	for _, n := range contents {
		ids := make(map[oncelog.Key]uint64)
		for _, e := range n.Entries {
			ids[e.Key] = e.ID
		}
		require.Len(t, ids, len(raced), n.Node)
		for _, r := range raced {
			require.Equal(t, r.receipts[0].ID, ids[r.key], "%v on %s", r.key, n.Node)
		}
	}
}

// Sends each event to all three nodes at the same time, while the leader changes.
func TestOneIDAtThreeNodesThroughALeaderChange(t *testing.T) {
	t.Parallel()
	c, links := linked(t)
	var moved time.Time
	raced := raceThrough(t, c, "transfer", func(reach func(int64)) {
		reach(100)
		old := rig.Leader(t, c)
		moved = time.Now()
		leadElsewhere(t, c, old)
		reach(100)
	})
	require.Positive(t, requireOneStored(t, raced, "", moved), "ids were under way")

	old := rig.Leader(t, c)
	fell := raceThrough(t, c, "kill", func(reach func(int64)) {
		reach(100)
		moved = time.Now()
		require.NoError(t, old.Kill())
		next, err := c.Leader(t.Context())
		require.NoError(t, err)
		require.NotEqual(t, old.Name(), next.Name())
		reach(100)
		require.NoError(t, old.Start())
		require.NoError(t, c.WaitReady(t.Context()))
		reach(100)
	})
	require.Positive(t, requireOneStored(t, fell, old.Name(), moved), "ids were under way")

	old = rig.Leader(t, c)
	cut := raceThrough(t, c, "cut", func(reach func(int64)) {
		reach(100)
		moved = time.Now()
		links.Isolate(old)
		_, err := c.LeaderAmong(t.Context(), rig.Others(c, old)...)
		require.NoError(t, err)
		links.Heal()
		require.NoError(t, c.WaitReady(t.Context()))
		reach(100)
	})
	require.Positive(t, requireOneStored(t, cut, old.Name(), moved), "ids were under way")
	t.Logf("%d ids through a transfer, %d through a kill of the leader, %d through its being cut off", len(raced), len(fell), len(cut))
	requireAllOnce(t, c, slices.Concat(raced, fell, cut))
}
