package node

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/pace"
)

// quickPace has short rounds, and a floor that a busy machine rarely exceeds.
func quickPace(c *Config) {
	c.pace = pace.Scale{Round: 500 * time.Millisecond, Floor: 150 * time.Millisecond}
}

// verySlow is far enough above the floor that a busy machine doesn't hide it.
const verySlow = int64(time.Second)

// awaitStatus waits until a node's status fulfills a condition, and returns that status.
func awaitStatus(t *testing.T, n *Node, what string, holds func(oncelog.Cluster) bool) (view oncelog.Cluster) {
	t.Helper()
	require.Eventually(t, func() bool {
		var err error
		view, err = n.Cluster(t.Context())
		return err == nil && holds(view)
	}, 2*time.Minute, 50*time.Millisecond, what)
	return view
}

func advises(text string) func(oncelog.Cluster) bool {
	return func(c oncelog.Cluster) bool { return strings.Contains(c.Health.Advice, text) }
}

// saysSlow reports whether a node's responses ask clients to use other nodes.
func saysSlow(t *testing.T, n *Node) bool {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Addr()+"/livez", nil)
	require.NoError(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	return response.Header.Get("Oncelog-Slow") == "true"
}

// This is the counterpart of TestASlowDiskIsOnlySlow. Only the first leader may hand over, so that a busy machine can't
// make another node begin the wait of ten minutes.
func TestALeaderWithASlowDiskHandsOver(t *testing.T) {
	t.Parallel()
	nodes, disks := slowCluster(t, func(c *Config) {
		quickPace(c)
		c.DisableSlowHandover = c.Name != "n1"
	})
	slow, other := nodes[0], nodes[1]
	loads := []*load{startLoad(t, other.Node, "a-"), startLoad(t, nodes[2].Node, "b-")}
	// TransferLeadership would name n1, which then keeps its place if a busy machine has already slowed its disk.
	require.Eventually(t, func() bool {
		for _, n := range nodes[1:] {
			_ = n.group.Yield(t.Context(), []uuid.UUID{slow.group.Self}, false) // only the leader succeeds
		}
		_, err := slow.group.Leads()
		return err == nil
	}, time.Minute, 100*time.Millisecond)
	disks["n1"].each.Store(verySlow)

	view := awaitStatus(t, other.Node, "another node leads, and n1 is slow", func(c oncelog.Cluster) bool {
		return c.Leader != "" && c.Leader != "n1" && advises("The disk of n1 is slow")(c)
	})
	require.Equal(t, oncelog.Care, view.Health.Tone)
	require.Equal(t, oncelog.SlowDisk, view.Nodes[0].Slow.Cause)
	require.Eventually(t, func() bool { return saysSlow(t, slow.Node) && slow.pace.HasFault() }, time.Minute, 50*time.Millisecond)

	disks["n1"].each.Store(0)
	var acked int64
	for _, l := range loads {
		l.end()
		require.Empty(t, l.errs, "clients see latency, not errors")
		acked += l.acked.Load()
	}
	require.GreaterOrEqual(t, awaitSameState(t, nodes).Unique, uint64(acked))
	require.Eventually(t, func() bool { return !saysSlow(t, slow.Node) }, time.Minute, 50*time.Millisecond)
}

func TestASlowLeaderThatMayNotHandOverSaysSo(t *testing.T) {
	t.Parallel()
	nodes, disks := slowCluster(t, quickPace)
	leader, others := leaderOf(t, nodes)
	startLoad(t, others[0].Node, "a-")
	disks[leader.c.Name].each.Store(verySlow)
	defer disks[leader.c.Name].each.Store(0)
	view := awaitStatus(t, others[0].Node, "the reason", advises("because it has the setting disable-slow-handover"))
	require.Equal(t, leader.c.Name, view.Leader)
	require.False(t, saysSlow(t, leader.Node), "clients can't avoid the leader")
}

func TestANodeThatOnlyGossipMissesIsNotCalledStopped(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, func(c *Config) {
		quickPace(c)
		c.Timing = patientTiming
	})
	leader, others := leaderOf(t, nodes)
	require.NoError(t, leader.gossip.Close())
	view := awaitStatus(t, others[0].Node, "the advice", advises(leader.c.Name+" is running, but gossip from"))
	require.Equal(t, leader.c.Name, view.Leader)
	require.NotContains(t, view.Health.Advice, leader.c.Name+" last responded")
}
