package node

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// breakDown stops a node with an error.
func breakDown(t *testing.T, n *restartable) {
	t.Helper()
	n.failed = true
	n.fail(errors.New("the disk is on fire"))
	require.ErrorContains(t, n.Run(t.Context()), "on fire")
}

// When an error forces a node to stop, it tells the other nodes the reason, and they show it.
func TestTheOthersSayWhyANodeHasStopped(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		breakDown(t, nodes[2])
		awaitStatus(t, nodes[0].Node, advises("n3: the disk is on fire"))
	})
}

// n1 asks the others for their status. n3 responds, and then stops while n1 still waits for n2. So
// the round ends after n3's farewell, but its response doesn't mean that n3 is back.
func TestAResponseFromBeforeAFarewellDoesNotRevokeIt(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		var slow barrier
		nodes := startCluster(t, func(c *Config) {
			if c.Name == "n2" {
				c.Clock = func() time.Time { // the status contains the node's time
					slow.pass()
					return time.Now()
				}
			}
		})
		slow.shut()
		defer slow.open()
		var asking sync.WaitGroup
		asking.Go(func() { _, _ = nodes[0].service().Cluster(t.Context()) })
		time.Sleep(100 * time.Millisecond) // n3 responds
		breakDown(t, nodes[2])
		slow.open()
		asking.Wait()
		awaitStatus(t, nodes[0].Node, advises("n3: the disk is on fire"))
	})
}

// If a node returns and later stops cleanly, the others don't show the reason for its earlier stop.
func TestAFarewellIsForgottenWhenTheNodeIsBack(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		broken := nodes[2]
		breakDown(t, broken)
		awaitStatus(t, nodes[0].Node, advises("n3: the disk is on fire"))
		awaitReleased(t, broken.c.DataDir)
		broken.restart()
		awaitStatus(t, nodes[0].Node, func(c oncelog.Cluster) bool { return c.Nodes[2].Level })
		require.NoError(t, broken.Close())
		view := awaitStatus(t, nodes[0].Node, func(c oncelog.Cluster) bool { return !c.Nodes[2].Level })
		require.Empty(t, view.Nodes[2].Problem)
	})
}
