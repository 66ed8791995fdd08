package gossip

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The node that introduced two others is gone. After the link between these two was interrupted,
// they only find each other again because each of them keeps trying failed members.
func TestPartitionHeals(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		introducer := startNode(t, testConfig("i"))
		a := startNode(t, testConfig("a", introducer.Addr()))
		b := startNode(t, testConfig("b", introducer.Addr()))
		awaitStatuses(t, a, "a=alive b=alive i=alive")
		awaitStatuses(t, b, "a=alive b=alive i=alive")
		require.NoError(t, introducer.Close())

		network := networkOf(t)
		network.Block("a", "b")
		network.Block("b", "a")
		awaitStatuses(t, a, "a=alive b=failed i=failed")
		awaitStatuses(t, b, "a=failed b=alive i=failed")
		time.Sleep(time.Minute) // memberlist itself gives up on failed members
		network.Heal()
		awaitStatuses(t, a, "a=alive b=alive i=failed")
		awaitStatuses(t, b, "a=alive b=alive i=failed")
	})
}
