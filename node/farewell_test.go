package node

import (
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/testenv"
)

// breakDown stops a node with an error.
func breakDown(t *testing.T, n *restartable) {
	t.Helper()
	n.failed = true
	n.fail(errors.New("the disk is on fire"))
	require.ErrorContains(t, n.Run(t.Context()), "on fire")
}

// awaitAdvice waits until a node's advice contains a text.
func awaitAdvice(t *testing.T, n *Node, text string) {
	t.Helper()
	testenv.Eventually(t, func() bool {
		c, err := n.Cluster(t.Context())
		require.NoError(t, err)
		return strings.Contains(c.Health.Advice, text)
	}, time.Minute, 10*time.Millisecond)
}

// When an error forces a node to stop, it tells the other nodes the reason, and they show it.
func TestTheOthersSayWhyANodeHasStopped(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, func(*Config) {})
	breakDown(t, nodes[2])
	awaitAdvice(t, nodes[0].Node, "n3: the disk is on fire")
}

// n1 asks the others for their status. n3 responds, and then stops while n1 still waits for n2. So
// the round ends after n3's farewell, but its response doesn't mean that n3 is back.
func TestAResponseFromBeforeAFarewellDoesNotRevokeIt(t *testing.T) {
	t.Parallel()
	var slow sync.RWMutex
	nodes := startCluster(t, func(c *Config) {
		if c.Name == "n2" {
			c.Clock = func() time.Time { // the status contains the node's time
				slow.RLock()
				defer slow.RUnlock()
				return time.Now()
			}
		}
	})
	slow.Lock()
	resume := sync.OnceFunc(slow.Unlock)
	defer resume()
	var asking sync.WaitGroup
	asking.Go(func() { _, _ = nodes[0].Cluster(t.Context()) })
	// Nothing shows that n3 has responded until the round ends, so there is no condition to wait for.
	// If the pause is too short, the test misses the race, but it doesn't fail.
	time.Sleep(100 * time.Millisecond)
	breakDown(t, nodes[2])
	resume()
	asking.Wait()
	awaitAdvice(t, nodes[0].Node, "n3: the disk is on fire")
}

// If a node returns and later stops cleanly, the others don't show the reason for its earlier stop.
func TestAFarewellIsForgottenWhenTheNodeIsBack(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, func(*Config) {})
	broken := nodes[2]
	breakDown(t, broken)
	awaitAdvice(t, nodes[0].Node, "n3: the disk is on fire")
	awaitReleased(t, broken.c.DataDir)
	broken.restart()
	awaitLevel := func(level bool) (problem string) {
		testenv.Eventually(t, func() bool {
			c, err := nodes[0].Cluster(t.Context())
			require.NoError(t, err)
			problem = c.Nodes[2].Problem
			return c.Nodes[2].Level == level
		}, time.Minute, 10*time.Millisecond)
		return problem
	}
	awaitLevel(true)
	require.NoError(t, broken.Close())
	require.Empty(t, awaitLevel(false))
}
