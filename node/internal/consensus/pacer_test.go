package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestABusyFollowerLearnsOfCommitsAtIntervals(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var pacer commitPacer
		delivered := make(chan *raft.AppendEntriesRequest, 1)
		passes := func(commit uint64, entries ...*raft.Log) bool {
			request := &raft.AppendEntriesRequest{Term: 3, Entries: entries, PrevLogEntry: commit, LeaderCommitIndex: commit}
			pacer.postpone(request, func(late *raft.AppendEntriesRequest) { delivered <- late })
			return request.LeaderCommitIndex == commit
		}
		var passed []uint64
		for commit := uint64(1); commit <= 10; commit++ {
			time.Sleep(time.Millisecond)
			if passes(commit, &raft.Log{Index: commit + 1, Term: 2}) {
				passed = append(passed, commit)
			}
		}
		require.Equal(t, []uint64{1, 5, 9}, passed)
		require.Empty(t, delivered)
		require.True(t, passes(10), "reads and announcements bring no entries")
		require.True(t, passes(10, &raft.Log{Data: make([]byte, smallRequest)}), "batches gain nothing from waiting")

		begun := time.Now() // and the leader falls silent
		require.Equal(t, &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: 11, PrevLogTerm: 2, LeaderCommitIndex: 10}, <-delivered)
		require.Equal(t, applyInterval, time.Since(begun))
	})
}
