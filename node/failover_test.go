package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
)

// The test closes the leader's port and connections, as the kernel does when a process dies. The others
// don't wait for any timeout.
func TestALeaderThatHasEndedIsFollowedAtOnce(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		_, err := nodes[0].publish(t.Context(), bulky(0, 100))
		require.NoError(t, err)
		leader, others := leaderOf(t, nodes)
		term, begin := leader.group.CurrentTerm(), time.Now()
		require.NoError(t, leader.peerListener.Close())
		for _, n := range others {
			_, err := n.publish(t.Context(), []oncelog.Event{someEvent(n.c.Name)})
			require.NoError(t, err)
			_, err = n.service().Stats(t.Context(), oncelog.Linearizable)
			require.NoError(t, err)
		}
		require.Less(t, time.Since(begin), leader.config.Timing.Heartbeat/2)
		require.Equal(t, term+1, others[0].group.CurrentTerm(), "one election: nobody stood against another")
	})
}

// A node that is down may be the reason why someone needs the cluster's first token. The node
// learns of the token when it is back.
func TestTheFirstTokenNeedsAMajorityOnly(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		down := others[0]
		require.NoError(t, down.Close())
		awaitReady(t, leader.Node)
		id, value, text, err := access.New(access.Settings{
			Name: "shop", Can: []access.Right{access.Publish}, Topics: oncelog.TopicPatterns{"*"}, Expires: time.Now().Add(time.Hour),
		}, time.Now())
		require.NoError(t, err)
		pending, err := leader.tokens.Put(t.Context(), id, value)
		require.NoError(t, err)
		require.Equal(t, []string{down.c.Name}, pending)
		down.restart()
		require.Eventually(t, func() bool { return down.tokens.Grant(text) != nil }, time.Minute, 10*time.Millisecond)
	})
}
