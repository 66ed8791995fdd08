package raftlog

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/remedy"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// A leader sends entries that this node already has. The log contains entries 1 to 20, all of term
// 2, and the store has applied the entries up to 10.
func TestALeaderCanNotReplaceWhatIsApplied(t *testing.T) {
	t.Parallel()
	own := entries(1, 20)
	later := func(e *raft.Log) *raft.Log { return &raft.Log{Index: e.Index, Term: 3, Data: e.Data} }
	for name, test := range map[string]struct {
		sent     []*raft.Log
		conflict bool
	}{
		"the same":                          {own[4:12], false},
		"others, which are not applied yet": {[]*raft.Log{later(own[10]), later(own[11])}, false},
		"others of a later term":            {[]*raft.Log{own[8], later(own[9])}, true},
		"others of the same term":           {[]*raft.Log{{Index: 10, Term: 2, Data: []byte("other")}}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l, failed := openTestLog(t, t.TempDir())
			defer func() { require.NoError(t, l.Close()) }()
			require.NoError(t, l.StoreLogs(own))
			l.Applied = func() store.RaftPosition { return store.RaftPosition{Index: 10, Term: 2} }
			require.False(t, l.Conflicts(1, test.sent), "Raft refuses an old leader")
			require.Equal(t, test.conflict, l.Conflicts(3, test.sent))
			if test.conflict {
				require.ErrorIs(t, *failed, oncelog.ErrCorrupt)
				require.ErrorContains(t, *failed, "lacks acknowledged events")
				require.True(t, remedy.IsIncluded(*failed), "the usual advice would be to replace this copy")
			} else {
				require.NoError(t, *failed)
			}
		})
	}
}

// No matter why Raft drops the end of its log, applied entries remain.
func TestTheLogNeverLosesWhatIsApplied(t *testing.T) {
	t.Parallel()
	l, failed := openTestLog(t, t.TempDir())
	defer func() { require.NoError(t, l.Close()) }()
	require.NoError(t, l.StoreLogs(entries(1, 20)))
	l.Applied = func() store.RaftPosition { return store.RaftPosition{Index: 10, Term: 2} }
	l.Started()
	require.NoError(t, l.DeleteRange(1, 3), "the head, after a snapshot")
	require.NoError(t, l.DeleteRange(11, 20))
	require.NoError(t, *failed)
	require.ErrorIs(t, l.DeleteRange(10, 10), errConflict)
	require.ErrorIs(t, *failed, errConflict)
	last, err := l.LastIndex()
	require.NoError(t, err)
	require.EqualValues(t, 10, last)
}

// A follower has truncated its log up to the last entry that it has applied. The leader continues
// from there, or from an earlier entry.
func TestWhatTheStoreHoldsIsNotComparedAgain(t *testing.T) {
	t.Parallel()
	l, _ := openTestLog(t, t.TempDir())
	defer func() { require.NoError(t, l.Close()) }()
	require.NoError(t, l.StoreLogs(entries(11, 12)))
	l.Applied = func() store.RaftPosition { return store.RaftPosition{Index: 10, Term: 2} }
	all := entries(1, 15)
	for name, test := range map[string]struct {
		previous, term uint64
		wantPrevious   uint64
		wantEntries    int
	}{
		"from the end of the store": {10, 2, 0, 5},
		"from before it":            {7, 2, 0, 5},
		"from within the log":       {11, 2, 11, 4},
		"of another log":            {10, 1, 10, 5},
	} {
		r := &raft.AppendEntriesRequest{Term: 3, PrevLogEntry: test.previous, PrevLogTerm: test.term, Entries: slices.Clone(all[test.previous:])}
		l.SkipTruncated(r)
		require.Equal(t, test.wantPrevious, r.PrevLogEntry, name)
		require.Len(t, r.Entries, test.wantEntries, name)
	}
}
