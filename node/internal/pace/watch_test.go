package pace

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/rpc"
)

// network runs a Watch for each voter, on the virtual clock. Node 0 leads first.
type network struct {
	ids     []uuid.UUID
	watches []*Watch
	leader  atomic.Int64
	// calls counts the calls, and bytes the size of their requests.
	calls, bytes atomic.Int64
	// isWaiting means that a node has a write without a result.
	isWaiting [3]atomic.Bool
	// trip returns how long a call between two nodes takes.
	trip atomic.Pointer[func(a, b, size int) time.Duration]
}

// member is one node's view of a network. It's both its Group and its rpc.Transport.
type member struct {
	*network
	index int
}

func (m member) Voters() []uuid.UUID { return m.ids }
func (member) CommitIndex() uint64   { return 0 }
func (member) LastIndex() uint64     { return 0 }
func (member) Close() error          { return nil }

func (m member) State() raft.RaftState {
	if m.leader.Load() == int64(m.index) {
		return raft.Leader
	}
	return raft.Follower
}

func (m member) Yield(_ context.Context, successors []uuid.UUID, _ bool) error {
	m.leader.Store(int64(slices.Index(m.ids, successors[0])))
	return nil
}

func (m member) Call(ctx context.Context, to uuid.UUID, method rpc.Method, body []byte) (rpc.Reply, error) {
	m.calls.Add(1)
	m.bytes.Add(int64(len(body)))
	other := slices.Index(m.ids, to)
	select {
	case <-time.After((*m.trip.Load())(m.index, other, len(body))):
	case <-ctx.Done():
		return rpc.Reply{}, rpc.ErrNoReply
	}
	if method == rpc.MethodConfirm {
		return rpc.Reply{}, nil
	}
	return rpc.HandleJSON(m.watches[other].Serve)(ctx, body), nil
}

// withNetwork runs a test after ten healthy seconds. If isBusy is set, the nodes keep writing to their logs.
func withNetwork(t *testing.T, voters int, isBusy bool, test func(t *testing.T, n *network)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := new(network)
		n.setFault(func(int) time.Duration { return 0 })
		for i := range voters {
			m := member{n, i}
			n.ids = append(n.ids, uuid.New())
			n.watches = append(n.watches, New(Config{
				Self: n.ids[i], Scale: scale, Group: m, Disk: NewTimer(scale),
				Probes: &rpc.Client{Transport: m}, Reports: &rpc.Client{Transport: m},
				MayLead: func() bool { return true }, Copied: func() float64 { return 0 },
				IsWaiting: n.isWaiting[i].Load,
				NameOf:    uuid.UUID.String, Logger: slog.New(slog.DiscardHandler),
			}))
		}
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		for _, w := range n.watches {
			running.Go(func() { w.Run(ctx) })
			running.Go(func() {
				for ; isBusy && ctx.Err() == nil; time.Sleep(100 * ms) {
					operate(w.Disk, 100, ms)
				}
			})
		}
		time.Sleep(10*time.Second + 300*ms)
		test(t, n)
	})
}

// setFault adds a delay to each call from or to node 0.
func (n *network) setFault(delay func(size int) time.Duration) {
	n.trip.Store(new(func(a, b, size int) time.Duration {
		if a != 0 && b != 0 {
			return ms
		}
		return ms + delay(size)
	}))
}

// status returns the cluster as node 1 describes it.
func (n *network) status() oncelog.Cluster {
	var c oncelog.Cluster
	for i, id := range n.ids {
		c.Nodes = append(c.Nodes, oncelog.Member{ID: id.String(), Name: fmt.Sprint("n", i)})
	}
	c.Nodes[n.leader.Load()].Role = oncelog.Leader
	n.watches[1].Describe(&c)
	return c
}

// Unless the nodes probe more often after a slow probe, an idle cluster hardly ever has three bad rounds.
func TestFivePercentLossIsFoundQuickly(t *testing.T) {
	t.Parallel()
	random := testenv.NewRand(t)
	lose := func(int) time.Duration {
		if random.Float64() < 2*0.05 { // the request or the response
			return 200 * ms
		}
		return 0
	}
	for isBusy, limit := range map[bool]time.Duration{true: 5 * time.Second, false: 30 * time.Second} {
		var waits []time.Duration
		for range 11 {
			withNetwork(t, 3, isBusy, func(_ *testing.T, n *network) {
				n.setFault(lose)
				began := time.Now()
				for n.leader.Load() == 0 && time.Since(began) < limit {
					time.Sleep(100 * ms)
				}
				waits = append(waits, time.Since(began))
			})
		}
		slices.Sort(waits)
		require.Less(t, waits[len(waits)/2], limit)
	}
}

func TestAWrongMTUIsFoundInAnIdleCluster(t *testing.T) {
	t.Parallel()
	withNetwork(t, 3, false, func(t *testing.T, n *network) {
		n.setFault(func(size int) time.Duration { return time.Duration(size/1400) * time.Hour })
		time.Sleep(7 * time.Second)
		require.NotZero(t, n.leader.Load())
		for range 20 {
			require.Equal(t, []oncelog.BrokenLink{
				{Nodes: [2]string{"n0", "n1"}, OnlyFullPackets: true}, {Nodes: [2]string{"n0", "n2"}, OnlyFullPackets: true},
			}, n.status().BrokenLinks)
			require.True(t, n.watches[0].IsSlow())
			require.True(t, n.watches[0].HasFault())
			time.Sleep(time.Second)
		}
	})
}

func TestAFirewallInOneDirectionIsNoWrongMTU(t *testing.T) {
	t.Parallel()
	withNetwork(t, 3, false, func(t *testing.T, n *network) {
		n.trip.Store(new(func(a, b, _ int) time.Duration {
			if a == 0 && b == 2 {
				return time.Hour
			}
			return ms
		}))
		time.Sleep(7 * time.Second)
		require.Equal(t, []oncelog.BrokenLink{{Nodes: [2]string{"n0", "n2"}}}, n.status().BrokenLinks)
		n.setFault(func(int) time.Duration { return 0 })
		time.Sleep(5 * time.Second)
		require.Empty(t, n.status().BrokenLinks)
	})
}

func TestADistantVoterIsNoFaultAndCostsFewProbes(t *testing.T) {
	t.Parallel()
	withNetwork(t, 3, false, func(t *testing.T, n *network) {
		n.setFault(func(int) time.Duration { return 100 * ms })
		time.Sleep(10 * time.Second)
		require.NotZero(t, n.leader.Load())
		require.Equal(t, &oncelog.Slowness{Cause: oncelog.SlowDistance, Millis: 101, OthersMillis: 1}, n.status().Nodes[0].Slow)
		require.True(t, n.watches[0].IsSlow())
		require.False(t, n.watches[0].HasFault())
		n.calls.Store(0)
		time.Sleep(100 * time.Second)
		require.InDelta(t, 2*6*100, n.calls.Load(), 100, "a probe and a report per second, for each link and direction")

		n.watches[1].Name(t.Context(), n.ids[0])
		n.leader.Store(0)
		time.Sleep(30 * time.Second)
		require.Zero(t, n.leader.Load())
		require.Equal(t, &oncelog.HandoverWait{Reason: oncelog.WaitNamed}, n.status().HandoverWait)
	})
}

func TestASingleNodeMeasuresNothing(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, true, func(t *testing.T, n *network) {
		require.Zero(t, n.calls.Load())
		require.False(t, n.watches[0].IsSlow())
		require.Empty(t, n.watches[0].Successors())
	})
}
