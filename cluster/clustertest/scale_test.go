package clustertest_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
)

// tellers is a service that publishes an event each second, and knows nothing about members.
type tellers struct {
	mu                 sync.Mutex
	runs, acknowledged int
}

func (s *tellers) count(counter *int) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	*counter++
	return *counter
}

func (s *tellers) serve(ctx context.Context, n *node.Node, _ net.Listener) error {
	run := s.count(&s.runs)
	if err := n.WaitReady(ctx); err != nil {
		return nil // it was stopped first
	}
	for i := 0; sleep.For(ctx, time.Second); i++ {
		if _, err := n.Publish(context.WithoutCancel(ctx), order(fmt.Sprint(run, "-", i))); err != nil {
			return err
		}
		s.count(&s.acknowledged)
	}
	return nil
}

func TestAServiceGrowsToTwelveReplicasAndLosesItsFounders(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var service tellers
		c := clustertest.Start(t, clustertest.WithService(service.serve),
			clustertest.WithMaxVoters(5), clustertest.WithZones("a", "b", "c"))
		added := c.Add(9)
		require.Equal(t, "n12", added[8].Name())
		require.Equal(t, "c", added[8].Zone())
		require.NotEqual(t, c.ServiceAddr(added[0]), c.ServiceAddr(added[1]))
		time.Sleep(5 * time.Second)
		require.Len(t, c.Voters(), 5)

		c.Retire(c.Nodes()[:9]...)
		require.Equal(t, added[6:], c.Nodes())
		require.Equal(t, added[6:], c.Voters())
		c.Restart(added[6]) // its first addresses to join are all gone
		time.Sleep(1500 * time.Millisecond)

		acknowledged := service.count(&service.acknowledged) - 1
		require.GreaterOrEqual(t, len(c.Events()), acknowledged)
		require.Equal(t, 13, service.count(&service.runs)-1)
	})
}

func TestFaultsReachAddedNodes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	test := func(t *testing.T) {
		c := clustertest.Start(t, clustertest.WithMaxVoters(3))
		vanished := c.Leader()
		c.Crash(vanished)
		c.Retire(vanished)
		added := c.Add(1)[0]
		testenv.Eventually(t, func() bool { return fmt.Sprint(c.Voters()) == fmt.Sprint(c.Nodes()) },
			time.Minute, 100*time.Millisecond, "the vote has moved")

		c.Isolate(added)
		_, err := c.Leader().Client().Publish(t.Context(), order("a"))
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = added.Client().Publish(ctx, order("b"))
		require.Error(t, err)
		c.Heal()
		require.False(t, vanished.Alive())
	}
	t.Run("on loopback", test)
	synctest.Test(t, test)
}

func TestMistakesInScalingFailATest(t *testing.T) {
	t.Parallel()
	nodetest.SkipShort(t)
	for output, mistake := range map[string]func(*clustertest.Cluster){
		"must be at least 1":   func(c *clustertest.Cluster) { c.Add(0) },
		"no node would remain": func(c *clustertest.Cluster) { c.Retire(c.Nodes()...) },
		"n2 is retired": func(c *clustertest.Cluster) {
			n := c.Add(1)[0]
			c.Retire(n)
			c.Restart(n)
		},
		// Without WithMaxVoters, a retired node keeps its vote.
		"there is no leader": func(c *clustertest.Cluster) {
			c.Retire(c.Add(1)...)
			c.Leader()
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			require.Contains(t, outputOf(t, func(t testing.TB) { mistake(clustertest.Start(t, clustertest.WithNodes(1))) }), output)
		})
	}
}

func TestHealRestartsANodeThatWasForgottenWhileItWasIsolated(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, clustertest.WithMaxVoters(3),
			clustertest.WithConfig(func(c *node.Config) { c.ForgetAfter = 10 * time.Second }))
		standBy := c.Add(1)[0]
		c.Isolate(standBy)
		time.Sleep(25 * time.Second)
		c.Heal()
		require.Equal(t, 2, standBy.Runs())
	})
}
