package node

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// publishing publishes an event in the background and sends the error to the channel.
func publishing(t *testing.T, n *Node, id string) <-chan error {
	t.Helper()
	answer := make(chan error, 1)
	go func() {
		_, err := n.publish(t.Context(), []oncelog.Event{someEvent(id)})
		answer <- err
	}()
	return answer
}

// requireNoAnswer fails the test if there is a result while a write is in progress.
func requireNoAnswer(t *testing.T, answer <-chan error) {
	t.Helper()
	select {
	case err := <-answer:
		require.Fail(t, "a write is under way", "%v", err)
	case <-time.After(200 * time.Millisecond):
	}
}

// The followers receive an entry while the leader is still writing it. The entry is committed, and
// the publisher gets its result, only when the leader also has it on disk.
func TestAnEntryIsSentWhileItIsWritten(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		_, err := leader.publish(t.Context(), []oncelog.Event{someEvent("before")})
		require.NoError(t, err)
		awaitSameState(t, nodes)
		at, committed := leader.group.LastIndex(), leader.group.CommitIndex()
		disk := leader.faults
		disk.shut()
		answer := publishing(t, leader.Node, "held")
		for _, n := range others {
			require.Eventually(t, func() bool { last, err := n.group.Log.LastIndex(); return err == nil && last > at },
				time.Minute, time.Millisecond, "a follower has it")
		}
		requireNoAnswer(t, answer)
		require.Equal(t, committed, leader.group.CommitIndex())
		require.Equal(t, int64(1), disk.waiting.Load(), "one write at a time")
		disk.open()
		require.NoError(t, <-answer)
	})
}

// A leader without other voters commits an entry with its own write alone.
func TestALeaderAloneWritesBeforeItCommits(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c, disk := testNode(t, "n1"), new(logFaults)
		c.disk = disk.over
		n := start(t, c)
		awaitReady(t, n)
		require.NoError(t, n.group.Writes.Wait())
		committed := n.group.CommitIndex()
		disk.shut()
		answer := publishing(t, n, "held")
		require.Eventually(t, func() bool { return disk.waiting.Load() == 1 }, time.Minute, time.Millisecond)
		requireNoAnswer(t, answer)
		require.Equal(t, committed, n.group.CommitIndex())
		disk.open()
		require.NoError(t, <-answer)
	})
}

// The log is closed only after the write in progress has finished. No follower's response is
// pending, so nothing else delays the stop.
func TestAStopAwaitsTheWriteUnderWay(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, _ := leaderOf(t, nodes)
		for _, n := range nodes {
			n.faults.shut()
		}
		publishing(t, leader.Node, "held")
		require.Eventually(t, func() bool { return leader.faults.waiting.Load() == 1 }, time.Minute, time.Millisecond)
		left := make(chan error, 1)
		go func() { left <- leader.group.Stop() }()
		require.Eventually(t, func() bool { return leader.group.State() == raft.Shutdown }, time.Minute, time.Millisecond)
		requireNoAnswer(t, left)
		for _, n := range nodes {
			n.faults.open()
		}
		require.NoError(t, <-left)
		require.NoError(t, leader.Node.failed())
	})
}
