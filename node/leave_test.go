package node

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/rpc"
)

// awaitEnd waits until a node that has left its cluster stops, and closes it.
func awaitEnd(t *testing.T, n *restartable) {
	t.Helper()
	ended := make(chan error, 1)
	go func() { ended <- n.Run(context.Background()) }()
	select {
	case err := <-ended:
		require.NoError(t, err, "it stops in order")
	case <-time.After(time.Minute):
		require.NoError(t, n.Close())
		require.Fail(t, "the node goes on", "%s", n.c.Name)
	}
}

// The nodes leave one after the other, including the leader, until one node remains. It has all
// events.
func TestNodesLeaveUntilOneIsLeft(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		_, err := nodes[0].publish(t.Context(), bulky(0, 100))
		require.NoError(t, err)
		leader, others := leaderOf(t, nodes)
		first, last := others[0], others[1]

		_, err = last.Leave(t.Context(), "n9", false)
		require.ErrorIs(t, err, oncelog.ErrNotFound)
		d, err := last.Leave(t.Context(), first.c.Name, false)
		require.NoError(t, err)
		require.Equal(t, oncelog.Departure{Name: first.c.Name, ID: first.ID(), Voters: 2}, d)
		awaitEnd(t, first)
		again, err := last.Leave(t.Context(), first.ID(), false)
		require.NoError(t, err, "asked twice")
		require.Equal(t, d, again)

		d, err = leader.Leave(t.Context(), leader.ID(), false)
		require.NoError(t, err)
		require.Equal(t, oncelog.Departure{Name: leader.c.Name, ID: leader.ID(), Voters: 1}, d)
		awaitEnd(t, leader)
		awaitReady(t, last.Node)

		for _, force := range []bool{false, true} {
			_, err = last.Leave(t.Context(), last.c.Name, force)
			require.ErrorIs(t, err, oncelog.ErrRefused)
			require.ErrorContains(t, err, "last voter")
		}
		receipts, err := last.publish(t.Context(), bulky(0, 100))
		require.NoError(t, err)
		require.Equal(t, oncelog.Duplicate, receipts[99].Status)
		require.Equal(t, uint64(100), receipts[99].ID)
		for _, gone := range []*restartable{first, leader} {
			_, err := New(gone.c)
			require.ErrorIs(t, err, ErrLeft)
			require.ErrorContains(t, err, gone.c.DataDir)
		}
		require.Eventually(t, func() bool {
			c, err := last.service().Cluster(t.Context())
			stays := func(m oncelog.Member) bool { return m.ID != last.ID() && m.Status != oncelog.Left }
			return err == nil && c.Voters == 1 && !slices.ContainsFunc(c.Nodes, stays)
		}, time.Minute, 10*time.Millisecond, "it was told to the others")
	})
}

// While one of three nodes is dead, neither of the others can leave. The dead node can be removed
// with force. When it starts again, it finds out that it was removed.
func TestALeaveThatWouldCostTheMajorityIsRefused(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		dead, alive := others[0], others[1]
		require.Eventually(t, func() bool { return dead.dir.Identity().MemberAt > 0 }, time.Minute, 10*time.Millisecond)
		require.NoError(t, dead.Close())
		for _, n := range []*restartable{leader, alive} {
			for _, force := range []bool{false, true} {
				_, err := alive.Leave(t.Context(), n.c.Name, force)
				require.ErrorIs(t, err, oncelog.ErrRefused)
				require.ErrorContains(t, err, "1 of the other 2 voters would be up to date")
				require.ErrorContains(t, err, "2 are needed")
			}
		}
		before, _ := leaderOf(t, []*restartable{leader, alive, dead})
		require.Equal(t, leader, before, "nothing was handed on")
		_, err := alive.Leave(t.Context(), dead.c.Name, false)
		require.ErrorIs(t, err, oncelog.ErrRefused)
		require.ErrorContains(t, err, "does not answer")
		d, err := alive.Leave(t.Context(), dead.c.Name, true)
		require.NoError(t, err)
		require.Equal(t, oncelog.Departure{Name: dead.c.Name, ID: dead.ID(), Voters: 2}, d)
		requireHasLeft := func() {
			t.Helper()
			for _, name := range []string{dead.c.Name, dead.ID()} {
				again, err := alive.Leave(t.Context(), name, false)
				require.NoError(t, err, "asked again, since the answer may have been lost")
				require.Equal(t, d, again)
			}
		}
		requireHasLeft()
		handOver(t, leader.Node, alive.c.Name)
		requireHasLeft()
		require.ErrorIs(t, errorOf(New(dead.c)), ErrLeft)
		require.Equal(t, 2, awaitStatus(t, alive.Node, hasVoters(2)).Voters, "it was not taken in again")
	})
}

func TestWithoutALeaderNobodyLeaves(t *testing.T) {
	t.Parallel()
	c := testNode(t, "n1")
	c.BootstrapExpect = 3
	n := start(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	_, err := n.Leave(ctx, "n1", true)
	require.ErrorIs(t, err, oncelog.ErrUnavailable)
	require.NotErrorIs(t, err, oncelog.ErrOutcomeUnknown)
	require.ErrorContains(t, err, "n1 has not left")
}

// lostLeader is a leader that dies before it responds to the first call.
type lostLeader struct {
	rpc.Transport
	calls int
	// giveUp is called on the second call.
	giveUp func()
}

func (l *lostLeader) Call(context.Context, uuid.UUID, rpc.Method, []byte) (rpc.Reply, error) {
	if l.calls++; l.calls == 1 {
		return rpc.Reply{}, rpc.ErrNoReply
	}
	l.giveUp()
	return rpc.Reply{}, rpc.ErrNotSent
}

// If one attempt got no response, the node may have left, even if the later attempts definitely
// failed.
func TestALeaveWithoutAnAnswerHasAnUnknownOutcome(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		_, others := leaderOf(t, startCluster(t))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		n := others[0]
		n.client = &rpc.Client{Transport: &lostLeader{Transport: n.client.Transport, giveUp: cancel}}
		_, err := n.Leave(ctx, others[1].c.Name, false)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
		require.ErrorContains(t, err, "may or may not have left")
	})
}
