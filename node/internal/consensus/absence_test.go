package consensus

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestAFollowerCatchesUpQuicklyAfterALongAbsence(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		follower := others[0]
		for range 3 {
			follower.kill()
			w.write(leader)
			time.Sleep(30*time.Second + w.random.Duration(10*time.Second)) // dials fail immediately here, so this is long
			follower.start()
			begin := time.Now()
			w.await(func() bool { return follower.group.LastIndex() == leader.group.LastIndex() })
			require.Less(t, time.Since(begin), time.Second)
		}
	})
}

// Each failure that Raft sees lengthens its pause, so it must see only one per absence.
func TestASnapshotForAnAbsentFollowerFailsOnlyWhenItIsBack(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		follower := others[0]
		follower.kill()
		time.Sleep(w.timing.Heartbeat)
		send := func() time.Duration {
			begin := time.Now()
			request := &raft.InstallSnapshotRequest{RPCHeader: header, Term: leader.group.CurrentTerm()}
			require.Error(t, leader.group.Transport.InstallSnapshot(follower.server().ID, follower.address(),
				request, new(raft.InstallSnapshotResponse), strings.NewReader("")))
			return time.Since(begin)
		}
		time.AfterFunc(20*time.Second, follower.start)
		require.InDelta(t, 20.5, send().Seconds(), 0.5)

		follower.kill()
		require.NoError(t, leader.group.RemoveServer(follower.server().ID, 0, 0).Error())
		time.Sleep(w.timing.Heartbeat)
		require.Less(t, send(), time.Second, "nobody waits for a follower that was removed")
	})
}

// While a node is away, the leader depends on its only follower. On a busy machine, a garbage collection can
// pause that follower for a third of a second, just when the next heartbeat is due.
func TestALeaderOutlastsShortPausesOfItsOnlyFollower(t *testing.T) {
	t.Parallel()
	withLeader(t, simLatency, func(t *testing.T, w *simWorld, leader *simNode, others []*simNode) {
		term := leader.group.CurrentTerm()
		others[0].kill()
		for range 100 {
			w.sleepAbout(w.timing.Heartbeat)
			others[1].silence(true)
			time.Sleep(340 * time.Millisecond)
			others[1].silence(false)
		}
		require.Equal(t, term, leader.group.CurrentTerm())
		require.Equal(t, raft.Leader, leader.group.State())
	})
}
