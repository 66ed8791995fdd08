package pace

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// dropAbove makes the links of a node drop the calls that exceed a size.
func (n *network) dropAbove(node, most int) {
	n.trip.Store(new(func(a, b, size int) time.Duration {
		if size > most && (a == node || b == node) {
			return time.Hour
		}
		return ms
	}))
}

// A change of the probes must pass all of these cases together. Add the case that it's made for.
func TestWhichPathsTheProbesFind(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name              string
		node, mtu         int
		isBusy, isWaiting bool
		within            time.Duration
	}{
		{name: "an idle leader's path drops full packets", mtu: 1400, within: 7 * time.Second},
		{name: "an idle leader's path drops jumbo frames", mtu: 8500, within: 21 * time.Second},
		{name: "it drops them during writes", mtu: 8500, isBusy: true, within: 7 * time.Second},
		{name: "it drops them while a write waits on a follower", mtu: 8500, isWaiting: true, within: 7 * time.Second},
		{name: "an idle follower's path drops jumbo frames", node: 2, mtu: 8500, within: 21 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			for _, pause := range []time.Duration{0, 3, 6, 9, 12} {
				withNetwork(t, 3, test.isBusy, func(t *testing.T, n *network) {
					// After this, the leader sends its largest probes at other times than the followers.
					n.isWaiting[0].Store(true)
					time.Sleep(time.Second)
					n.isWaiting[0].Store(false)
					time.Sleep(pause * time.Second)
					n.dropAbove(test.node, test.mtu)
					n.isWaiting[1].Store(test.isWaiting)
					time.Sleep(test.within)
					require.Equal(t, test.node == 0, n.leader.Load() != 0, "only a leader with such a path is replaced")
					time.Sleep(2 * time.Second)
					for range 16 {
						require.Len(t, n.status().BrokenLinks, 2)
						time.Sleep(time.Second)
					}
				})
			}
		})
	}
}

func TestIdleNodesSendFewLargeProbes(t *testing.T) {
	t.Parallel()
	withNetwork(t, 3, false, func(t *testing.T, n *network) {
		const seconds, links = 150, 6
		n.bytes.Store(0)
		time.Sleep(seconds * time.Second)
		require.Less(t, n.bytes.Load()/seconds/links, int64(2600), "bytes per second, for each link and direction")
	})
}
