package node

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/simnet"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
)

// readinessOf returns the reasons that a node gives until it's ready, without repeats. It calls between after each one.
func readinessOf(t *testing.T, n *Node, between func(reason string)) (reasons []string) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(10 * time.Millisecond) {
		err := n.Ready(t.Context())
		if err == nil {
			return reasons
		}
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.True(t, time.Now().Before(deadline), "%s isn't ready: %v", n.config.Name, err)
		if len(reasons) == 0 || reasons[len(reasons)-1] != err.Error() {
			reasons = append(reasons, err.Error())
			between(err.Error())
		}
	}
}

func TestTheNextMachineMayGoOnceAReplacementIsReady(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		_, err := nodes[0].publish(t.Context(), bulky(0, 100))
		require.NoError(t, err)
		for _, n := range nodes {
			predecessor := n.ID()
			require.NoError(t, n.Close())
			require.NoError(t, os.RemoveAll(n.c.DataDir))
			n.restart()
			reasons := readinessOf(t, n.Node, func(reason string) {
				if strings.Contains(reason, "no vote") {
					_, err := n.publish(t.Context(), []oncelog.Event{someEvent(predecessor)})
					require.NoError(t, err, "a node without a vote serves requests")
				}
			})
			require.Contains(t, reasons[len(reasons)-2], "the node has no vote yet")
			require.Contains(t, reasons[len(reasons)-1], n.c.Name+" with the id "+predecessor+", is still a member")
		}
		stats, err := nodes[0].service().Stats(t.Context(), oncelog.Linearizable)
		require.NoError(t, err)
		require.EqualValues(t, 100+len(nodes), stats.Unique)
	})
}

// Only a node's own predecessor keeps it from being ready.
func TestAVoterIsReadyWhileAnotherNodeIsDown(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		require.NoError(t, nodes[0].Close())
		awaitReady(t, nodes[1].Node, nodes[2].Node)
		awaitReady(t, start(t, testNode(t, "n4", nodes[1].GossipAddr())))
	})
}

func TestANewNodeBecomesReadyUnderLoadNextToADistantOne(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		leader, others := leaderOf(t, startCluster(t))
		stored, _ := networks.Load(t)
		network := stored.(*simnet.Network)
		network.Delay(leader.c.Name, others[0].c.Name, 150*time.Millisecond)
		network.Delay(others[0].c.Name, leader.c.Name, 150*time.Millisecond)
		keepPublishing(t, leader, time.Millisecond/2)

		waiting, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		require.NoError(t, start(t, testNode(t, "n4", leader.GossipAddr())).WaitReady(waiting))
	})
}

// keepPublishing publishes one event after each pause, until the test ends.
func keepPublishing(t *testing.T, leader *restartable, pause time.Duration) {
	t.Helper()
	var load sync.WaitGroup
	t.Cleanup(load.Wait)
	load.Go(func() {
		for i := 0; sleep.For(t.Context(), pause); i++ {
			_, _ = leader.publish(t.Context(), []oncelog.Event{someEvent(fmt.Sprint(i))}) // The rate is checked below.
		}
	})
	before := leader.group.CommitIndex()
	time.Sleep(300 * time.Millisecond)
	require.Greater(t, leader.group.CommitIndex(), before+128, "a round trip takes more entries than a node may lag")
}

// Gossip only notices a node's return some time after Raft.
func TestARollingRestartGetsNoWarning(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		var output testlog.Buffer
		for _, n := range startCluster(t, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&output, nil)) }) {
			require.NoError(t, n.Close())
			time.Sleep(20 * time.Second)
			n.restart()
			require.NoError(t, n.WaitReady(t.Context()))
		}
		require.NotContains(t, output.String(), "without a majority")
	})
}

// The leader never removes a predecessor that responds.
func TestAReplacementIsReadyIfItsPredecessorHasComeBack(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, func(c *Config) { c.stableTime = 10 * time.Second })
		stored, _ := networks.Load(t)
		network := stored.(*simnet.Network)
		for _, other := range []string{"n1", "n2", "other-machine"} {
			network.Block("n3", other)
			network.Block(other, "n3")
		}
		time.Sleep(time.Minute) // until gossip has given it up
		c := testNode(t, "other-machine", nodes[0].GossipAddr())
		c.Name = "n3"
		replacement := start(t, c)
		readinessOf(t, replacement, func(reason string) {
			if strings.Contains(reason, "no vote") {
				network.Heal()
			}
		})
		require.Len(t, replacement.group.Voters(), 4)
	})
}

func TestANodeWarnsIfItsStopEndsTheMajority(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const warning = "this stop leaves the running nodes without a majority"
	for name, c := range map[string]struct {
		added int
		// Each step stops that many of the first nodes at the same time.
		steps []int
		warns []bool
	}{
		"one after another":          {0, []int{1, 1, 1}, []bool{false, true, false}},
		"all together":               {0, []int{3}, []bool{false}},
		"three old next to two new":  {2, []int{2, 1}, []bool{false, true}},
		"a blue and a green cluster": {3, []int{3}, []bool{true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				var output testlog.Buffer
				var nodes []*Node
				for _, n := range startCluster(t, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&output, nil)) }) {
					nodes = append(nodes, n.Node)
				}
				for _, name := range []string{"n4", "n5", "n6"}[:c.added] {
					added := start(t, testNode(t, name, nodes[0].GossipAddr()))
					require.NoError(t, added.WaitReady(t.Context()))
				}
				awaitReady(t, nodes...) // so that they all know the new members
				for i, count := range c.steps {
					before := strings.Count(output.String(), warning)
					var stopping sync.WaitGroup
					for _, n := range nodes[:count] {
						stopping.Go(func() { _ = n.Close() }) // The cleanup checks the result.
					}
					stopping.Wait()
					nodes = nodes[count:]
					require.Equal(t, c.warns[i], strings.Count(output.String(), warning) > before, "step %d", i+1)
				}
			})
		})
	}
}
