package raftlog

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store"
)

// After a crash, the store hasn't yet reapplied the entries that the node had seen committed.
func TestWhatWasCommittedBeforeTheStartIsKept(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, failed := openTestLog(t, dir)
	require.NoError(t, l.StoreLogs(entries(1, 20)))
	l.NoteCommitted(store.RaftPosition{Index: 10, Term: 2})
	l.NoteCommitted(store.RaftPosition{Index: 9, Term: 2})
	require.NoError(t, l.Close())
	require.NoError(t, *failed)

	l, failed = openTestLog(t, dir)
	defer func() { require.NoError(t, l.Close()) }()
	l.Started()
	other := func(index uint64) []*raft.Log { return []*raft.Log{{Index: index, Term: 3}} }
	require.False(t, l.Conflicts(3, other(11)))
	require.NoError(t, l.DeleteRange(11, 20))
	require.NoError(t, *failed)
	require.True(t, l.Conflicts(3, other(10)))
	require.ErrorIs(t, *failed, errConflict)
	require.ErrorIs(t, l.DeleteRange(10, 10), errConflict)
}

// After a power loss, a new file can be empty or contain zeros.
func TestAFileOfCommittedEntriesThatWasNotWritten(t *testing.T) {
	t.Parallel()
	for name, text := range map[string][]byte{"empty": nil, "zeros": make([]byte, committedBytes), "cut off": {1, 2, 3}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			require.NoError(t, os.WriteFile(filepath.Join(dir, committedFile), text, 0o600))
			l, _ := openTestLog(t, dir)
			require.Zero(t, l.committed.atOpen)
			require.NoError(t, l.Close())
		})
	}
}
