package node

import (
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/transport"
)

// If two changes were decided for the same configuration, only the first one is made. For example,
// two nodes want to leave at the same time. Each of them could leave alone, but together they could
// cost the cluster its majority.
func TestAChangeIsBoundToWhatItWasDecidedOn(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "n1"))
	awaitReady(t, n)
	_, at := n.cluster.Configuration()
	add := func(name string) error {
		id := uuid.NewString()
		return n.group.AddNonvoter(raft.ServerID(id), transport.ServerAddress(id, "127.0.0.1:1", name), at, time.Second).Error()
	}
	require.NoError(t, add("n2"))
	require.ErrorContains(t, add("n3"), "configuration changed")
	require.Eventually(t, func() bool {
		_, at = n.cluster.Configuration()
		return add("n4") == nil
	}, time.Minute, 10*time.Millisecond)
	require.Len(t, n.group.Voters(), 1)
	require.Len(t, n.group.GetConfiguration().Configuration().Servers, 3)
}

// The first node restarts on other ports, and the others on other hosts, until no old address is
// left. All nodes remain the same members.
func TestNodesMoveToOtherAddresses(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		ids := make(map[string]string)
		for _, n := range nodes {
			ids[n.c.Name] = n.ID()
		}
		for i, n := range nodes {
			old := n.raftAddr()
			require.NoError(t, n.Close())
			addr := testenv.OwnAddr()
			if i == 0 { // only the ports change
				host, _, _ := strings.Cut(old, ":")
				addr = host + ":0"
			}
			n.c.HTTPAddr, n.c.RaftAddr, n.c.GossipAddr = addr, addr, addr
			n.c.Join = nil
			for _, other := range nodes {
				if other != n {
					n.c.Join = append(n.c.Join, other.GossipAddr())
				}
			}
			n.restart()
			require.NotEqual(t, old, n.raftAddr())
			awaitReady(t, nodes[0].Node, nodes[1].Node, nodes[2].Node)
			_, err := n.publish(t.Context(), bulky(10*i, 10*i+10))
			require.NoError(t, err)
			awaitSameState(t, nodes) // the leader reaches the node at its new address
		}
		for _, by := range nodes {
			c := awaitStatus(t, by.Node, hasVoters(3))
			require.Len(t, c.Nodes, 3)
			for i, m := range c.Nodes {
				require.Equal(t, ids[m.Name], m.ID, "the same member")
				require.Equal(t, nodes[i].raftAddr(), m.RaftAddr)
				require.Equal(t, nodes[i].Addr(), m.HTTPAddr)
				require.Equal(t, nodes[i].GossipAddr(), m.GossipAddr)
			}
		}
	})
}

// A dial that began with a node's old address finds the node at its new one.
func TestAPeerThatHasMovedIsDialledWhereItIs(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		away := others[0]
		to := away.group.Transport.LocalAddr()
		require.NoError(t, away.Close())
		dialled := make(chan error, 1)
		go func() {
			conn, err := transport.RaftLayer{Streams: transport.NewStreams("the test"), Dialer: leader.dialer}.Dial(to, time.Minute)
			if err == nil {
				err = conn.Close()
			}
			dialled <- err
		}()
		away.c.RaftAddr = testenv.OwnAddr()
		away.restart()
		require.NoError(t, <-dialled)
	})
}
