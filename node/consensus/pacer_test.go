package consensus

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestABusyFollowerLearnsOfCommitsAtIntervals(t *testing.T) {
	t.Parallel()
	var pacer commitPacer
	begun := time.Now()
	passes := func(at time.Duration, entries ...*raft.Log) bool {
		request := &raft.AppendEntriesRequest{Entries: entries, LeaderCommitIndex: 7}
		pacer.postpone(request, begun.Add(at))
		return request.LeaderCommitIndex == 7
	}
	var passed []int
	for ms := range 10 {
		if passes(time.Duration(ms)*time.Millisecond, new(raft.Log)) {
			passed = append(passed, ms)
		}
	}
	require.Equal(t, []int{0, 4, 8}, passed)
	require.True(t, passes(9*time.Millisecond), "reads and announcements bring no entries")
	require.True(t, passes(9*time.Millisecond, &raft.Log{Data: make([]byte, smallRequest)}), "batches gain nothing from waiting")
}
