package node

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/simnet"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/security"
)

const slowWrite = 200 * time.Millisecond

// saysSlow reports whether a node's responses ask clients to use other nodes.
func saysSlow(t *testing.T, n *Node) bool {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Addr()+"/livez", nil)
	require.NoError(t, err)
	response, err := httpClientOf(n).Do(request)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	return response.Header.Get("Oncelog-Slow") == "true"
}

// This is the counterpart of TestASlowDiskIsOnlySlow.
func TestALeaderWithASlowDiskHandsOver(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, withHandovers)
		slow, others := leaderOf(t, nodes)
		loads := []*load{startLoad(t, others[0].Node, "a-"), startLoad(t, others[1].Node, "b-")}
		begin := time.Now()
		slow.faults.delay.Store(int64(slowWrite))

		view := awaitStatus(t, others[0].Node, func(c oncelog.Cluster) bool {
			return c.Leader != "" && c.Leader != slow.c.Name && advises("The disk of "+slow.c.Name+" is slow")(c)
		})
		require.Less(t, time.Since(begin), 6*slow.config.paceScale().Round, "three slow rounds, and the time to report them")
		require.Equal(t, oncelog.Care, view.Health.Tone)
		require.Equal(t, oncelog.SlowDisk, view.Nodes[slices.Index(nodes, slow)].Slow.Cause)
		require.Eventually(t, func() bool { return saysSlow(t, slow.Node) && slow.pace.HasFault() }, time.Minute, 50*time.Millisecond)

		slow.faults.delay.Store(0)
		var acked int64
		for _, l := range loads {
			l.end()
			require.Empty(t, l.errs, "clients see latency, not errors")
			acked += l.acked.Load()
		}
		require.GreaterOrEqual(t, awaitSameState(t, nodes).Unique, uint64(acked))
		require.Eventually(t, func() bool { return !saysSlow(t, slow.Node) }, time.Minute, 50*time.Millisecond)
	})
}

func TestASlowLeaderThatMayNotHandOverSaysSo(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		startLoad(t, others[0].Node, "a-")
		leader.faults.delay.Store(int64(slowWrite))
		defer leader.faults.delay.Store(0)
		view := awaitStatus(t, others[0].Node, advises("because it has the setting disable-slow-handover"))
		require.Equal(t, leader.c.Name, view.Leader)
		require.False(t, saysSlow(t, leader.Node), "clients can't avoid the leader")
	})
}

func TestANodeThatOnlyGossipMissesIsNotCalledStopped(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		require.NoError(t, leader.gossip.Close())
		view := awaitStatus(t, others[0].Node, advises(leader.c.Name+" is running, but gossip from"))
		require.Equal(t, leader.c.Name, view.Leader)
		require.NotContains(t, view.Health.Advice, leader.c.Name+" last responded")
	})
}

func withHandovers(c *Config) { c.DisableSlowHandover = false }

// trickle publishes single events through a node, with a pause after each, until the test ends.
func trickle(t *testing.T, n *Node, pause time.Duration) {
	var publishing sync.WaitGroup
	t.Cleanup(publishing.Wait)
	publishing.Go(func() {
		for i := 0; sleep.For(t.Context(), pause); i++ {
			_, _ = n.publish(t.Context(), []oncelog.Event{someEvent(fmt.Sprint("trickle-", i))})
		}
	})
}

// unevenDisk takes 60 ms for 2% of its writes.
type unevenDisk struct {
	raftlog.Store
	random *rand.Rand
}

func (d unevenDisk) StoreLogs(logs []*raft.Log) error {
	if d.random.IntN(50) == 0 {
		time.Sleep(60 * time.Millisecond)
	}
	return d.Store.StoreLogs(logs)
}

// Package pace tries many more cases, for days.
func TestEqualDisksWithOutliersKeepTheirLeader(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, withHandovers, func(c *Config) {
			random := rand.New(rand.NewPCG(uint64(len(c.Join)), 0))
			c.disk = func(s raftlog.Store) raftlog.Store { return unevenDisk{s, random} }
		})
		leader, _ := leaderOf(t, nodes)
		trickle(t, leader.Node, 100*time.Millisecond)
		for range 30 {
			time.Sleep(2 * time.Second)
			view, err := leader.service().Cluster(t.Context())
			require.NoError(t, err)
			require.Equal(t, oncelog.Good, view.Health.Tone, view.Health.Advice)
			require.Equal(t, leader.c.Name, view.Leader)
		}
	})
}

// holdUp delays the segments between a node and some others, in both directions.
func holdUp(n *restartable, others []*restartable, delay func(size int) time.Duration) {
	network, _ := networks.Load(n.t)
	for _, other := range others {
		network.(*simnet.Network).HoldUp(n.c.Name, other.c.Name, delay)
		network.(*simnet.Network).HoldUp(other.c.Name, n.c.Name, delay)
	}
}

func anotherRegion(int) time.Duration { return 32 * time.Millisecond }

func (r *restartable) isLeading() bool { return r.group.State() == raft.Leader }

func TestOneSlowWriteDoesNotDeposeANamedLeader(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, others := leaderOf(t, startCluster(t, withHandovers))
		far := others[0]
		holdUp(far, []*restartable{leader, others[1]}, anotherRegion)
		time.Sleep(5 * time.Second)
		handOver(t, leader.Node, far.c.Name)
		time.Sleep(5 * time.Second)
		far.faults.delay.Store(int64(slowWrite))
		_, err := far.publish(t.Context(), []oncelog.Event{someEvent("slow")})
		require.NoError(t, err)
		far.faults.delay.Store(0)
		time.Sleep(10 * time.Second)
		require.True(t, far.isLeading())
	})
}

func TestALeaderThatHasLedWellDoesNotWaitToHandOver(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, withHandovers)
		trickle(t, nodes[0].Node, 200*time.Millisecond)
		for _, healthy := range []time.Duration{3 * time.Second, 20 * time.Second} {
			time.Sleep(healthy)
			leader, _ := leaderOf(t, nodes)
			leader.faults.delay.Store(int64(slowWrite))
			time.Sleep(8 * time.Second)
			leader.faults.delay.Store(0)
			require.False(t, leader.isLeading(), "after %s", healthy)
		}
	})
}

func TestADistantNodeOnlyLeadsDuringAFault(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, others := leaderOf(t, startCluster(t, withHandovers))
		far, near := others[0], others[1:]
		holdUp(far, append(near, leader), anotherRegion)
		trickle(t, leader.Node, 200*time.Millisecond)
		time.Sleep(11 * time.Second)
		holdUp(leader, near, func(int) time.Duration { return time.Minute })
		require.Eventually(t, far.isLeading, 6*time.Second, 100*time.Millisecond, "only it reaches both")
		holdUp(leader, near, nil)
		time.Sleep(15 * time.Second)
		require.False(t, far.isLeading())
	})
}

// A full queue delays each packet equally, like distance, but it follows the leader.
func TestCloggedLinksDoNotSendLeadershipInCircles(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, withHandovers)
		term := nodes[0].group.CurrentTerm()
		for i, n := range nodes {
			next := nodes[(i+1)%len(nodes)]
			holdUp(n, []*restartable{next}, func(int) time.Duration {
				if n.isLeading() || next.isLeading() {
					return 50 * time.Millisecond
				}
				return 0
			})
		}
		trickle(t, nodes[0].Node, 500*time.Millisecond)
		time.Sleep(45 * time.Second)
		require.Equal(t, term+1, nodes[0].group.CurrentTerm())
		awaitStatus(t, nodes[0].Node, advises("another node has recently done so"))
	})
}

func TestALeaderWhosePathDropsJumboFramesHandsOver(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	_, err := security.Create(secret)
	require.NoError(t, err)
	for name, file := range map[string]string{"plain": "", "with a secret": secret} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				leader, others := leaderOf(t, startCluster(t, withHandovers, func(c *Config) { c.Security.SecretFile = file }))
				time.Sleep(5 * time.Second)
				holdUp(leader, others, func(size int) time.Duration { return time.Duration(size/8500) * time.Minute })
				defer holdUp(leader, others, nil)
				ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
				defer cancel()
				large := someEvent("large")
				large.Payload = fmt.Appendf(nil, `{"text":"%s"}`, bytesOf('x', 100_000))
				_, err := others[0].publish(ctx, []oncelog.Event{large})
				require.NoError(t, err)
				for range 5 {
					time.Sleep(2 * time.Second)
					view, err := others[0].service().Cluster(t.Context())
					require.NoError(t, err)
					require.Contains(t, view.Health.Advice, "full ones are dropped between "+leader.c.Name+" and the other nodes")
				}
			})
		})
	}
}

func TestHeavyPacketLossIsNotOnlyBlamedOnTheMTU(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, others := leaderOf(t, startCluster(t))
		random, rest := rand.New(rand.NewPCG(1, 0)), []*restartable{leader, others[1]}
		holdUp(others[0], rest, func(size int) (delay time.Duration) {
			for range 1 + size/1500 {
				for timeout := 200 * time.Millisecond; random.IntN(5) == 0; timeout *= 2 {
					delay += timeout
				}
			}
			return delay
		})
		defer holdUp(others[0], rest, nil)
		view := awaitStatus(t, leader.Node, func(c oncelog.Cluster) bool { return len(c.BrokenLinks) > 0 })
		require.Contains(t, view.Health.Advice, "packet loss")
	})
}

func TestTheAdviceNamesTwoSlowDisks(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, others := leaderOf(t, startCluster(t, withHandovers))
		trickle(t, leader.Node, 100*time.Millisecond)
		leader.faults.delay.Store(int64(slowWrite))
		others[0].faults.delay.Store(int64(slowWrite))
		time.Sleep(8 * time.Second)
		view, err := others[1].service().Cluster(t.Context())
		require.NoError(t, err)
		require.Contains(t, view.Health.Advice, "The disk of "+leader.c.Name+" is slow: a write takes 200 ms")
		require.Contains(t, view.Health.Advice, "The disk of "+others[0].c.Name+" is slow")
		require.NotContains(t, view.Health.Advice, others[1].c.Name)
		require.Equal(t, oncelog.Good, view.Health.Tone)
		require.True(t, leader.isLeading(), "each majority has a slow disk")
	})
}
