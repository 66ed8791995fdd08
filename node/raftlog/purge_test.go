package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const (
	secret = "correct horse battery staple"
	// erasure is the index through which the tests purge.
	erasure = 5
)

// busyLog is a log, with everything that it has acknowledged.
type busyLog struct {
	*Log
	t       *testing.T
	dir     string
	failed  *error
	entries []*raft.Log
	term    uint64
	applied uint64
}

// openWithSmallJournal is openTestLog for a busyLog and its copies.
func openWithSmallJournal(t *testing.T, dir string) (*Log, *error) {
	t.Helper()
	failed := new(error)
	l, err := Open(dir, Options{
		Fail: func(err error) { *failed = err }, Journal: smallJournal,
		Lost: func(_ store.RaftPosition, evidence error) error { return evidence },
	})
	require.NoError(t, err)
	return l, failed
}

// newBusyLog returns a log that has the secret in an entry, and in the free pages of a truncated
// one.
func newBusyLog(t *testing.T) *busyLog {
	t.Helper()
	b := &busyLog{t: t, dir: t.TempDir(), term: 1}
	b.Log, b.failed = openWithSmallJournal(t, b.dir)
	t.Cleanup(func() {
		if err := b.Close(); *b.failed == nil {
			require.NoError(t, err)
		}
	})
	b.Applied = func() store.RaftPosition { return store.RaftPosition{Index: b.applied} }
	for i := range uint64(erasure) {
		require.NoError(t, b.StoreLog(&raft.Log{Index: i + 1, Term: 1, Data: bytes.Repeat([]byte(secret), 1000)}))
	}
	require.NoError(t, b.DeleteRange(1, 2))
	require.NoError(t, b.Set(ownerKey, []byte("owner")))
	b.entries = []*raft.Log{sized(erasure+1, 1, 1)}
	require.NoError(t, b.StoreLogs(b.entries))
	b.work()
	return b
}

// work does what Raft does under a new leader: it votes, replaces the last entry, appends entries to
// a new journal, and sometimes truncates the head.
func (b *busyLog) work() {
	b.term++
	require.NoError(b.t, errors.Join(b.SetUint64(TermKey, b.term), b.SetUint64(voteKey, b.term), b.Set(candidateKey, fmt.Append(nil, b.term))))
	next := b.entries[len(b.entries)-1].Index
	require.NoError(b.t, b.DeleteRange(next, next))
	more := []*raft.Log{sized(next, b.term, 3*chunkBytes), sized(next+1, b.term, 100), sized(next+2, b.term, 0)}
	startJournal(b.t, b.Log)
	require.NoError(b.t, errors.Join(b.StoreLogs(more[:1]), b.StoreLogs(more[1:])))
	b.entries, b.applied = append(b.entries[:len(b.entries)-1], more...), next+1
	if b.term%4 == 0 {
		require.NoError(b.t, b.DeleteRange(0, b.entries[0].Index))
		b.entries = b.entries[1:]
	}
}

// requireWhole checks that a log has everything that b has acknowledged after the erasure.
func (b *busyLog) requireWhole(l *Log, when string) {
	t := b.t
	first, last, err := l.bounds()
	require.NoError(t, err, when)
	require.Equal(t, b.entries[0].Index, max(first, erasure+1), when)
	require.Equal(t, b.entries[len(b.entries)-1].Index, last, when)
	for _, want := range b.entries {
		var got raft.Log
		require.NoError(t, l.GetLog(want.Index, &got), when)
		require.True(t, want.Term == got.Term && bytes.Equal(want.Data, got.Data), "entry %d %s", want.Index, when)
	}
	for _, key := range [][]byte{TermKey, voteKey} {
		term, err := l.GetUint64(key)
		require.NoError(t, err, when)
		require.Equal(t, b.term, term, when)
	}
	for key, want := range map[string]string{string(candidateKey): fmt.Sprint(b.term), string(ownerKey): "owner"} {
		got, err := l.Get([]byte(key))
		require.NoError(t, err, when)
		require.Equal(t, want, string(got), when)
	}
}

func hasSecret(t *testing.T, dir string) bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(t, err)
	return slices.ContainsFunc(files, func(path string) bool { return bytes.Contains(contentOf(t, path), []byte(secret)) })
}

// contentOf returns a file without the zeros at its end, which are most of a log's file.
func contentOf(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	end := len(bytes.TrimRight(data, "\x00"))
	return data[:min(len(data), end+largestPage)]
}

// requireSurvives starts from a disk with the given files and b's journal, which a power loss has left.
func (b *busyLog) requireSurvives(when string, log, leftover []byte) {
	t, dir := b.t, b.t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, File), log, 0o600))
	if leftover != nil {
		require.NoError(t, os.WriteFile(filepath.Join(dir, File+copySuffix), leftover, 0o600))
	}
	if data, err := os.ReadFile(filepath.Join(b.dir, JournalFile)); err == nil {
		require.NoError(t, os.WriteFile(filepath.Join(dir, JournalFile), data, 0o600))
	}
	l, failed := openWithSmallJournal(t, dir)
	b.requireWhole(l, when)
	if l.Purged() < erasure {
		require.NoError(t, l.Purge(t.Context(), erasure, erasure), when)
		b.requireWhole(l, when)
	}
	require.NoError(t, errors.Join(*failed, l.Close()), when)
	require.False(t, hasSecret(t, dir), when)
	require.NoFileExists(t, filepath.Join(dir, File+copySuffix), when)
}

// The power fails before each write of a purge, while Raft keeps working. bbolt makes each
// transaction atomic and durable, so the disk then has the log's file as it is, any part of the
// copy, and after the rename either of the two files until the directory is synced.
func TestPowerLossBeforeEachWriteOfAPurge(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	b := newBusyLog(t)
	oldFile := filepath.Join(t.TempDir(), "old")
	require.NoError(t, os.Link(b.path, oldFile))
	require.True(t, hasSecret(t, b.dir))
	var steps []string
	p := &purge{log: b.Log, index: erasure, through: erasure, copied: erasure}
	p.before = func(step string) error {
		steps = append(steps, step)
		if raftCanWrite := b.file.mu.TryRLock(); raftCanWrite {
			b.file.mu.RUnlock()
			require.NotContains(t, []string{"rename", "sync the directory"}, step)
			if len(steps) < 18 { // else the purge would never catch up
				b.work()
			}
		}
		var leftover []byte
		if _, err := os.Stat(b.path + copySuffix); err == nil {
			leftover = contentOf(t, b.path+copySuffix)
			leftover = leftover[:len(leftover)/(1+len(steps)%2)]
		}
		b.requireSurvives("before "+step, contentOf(t, b.path), leftover)
		if step == "sync the directory" {
			b.requireSurvives("if the rename is lost", contentOf(t, oldFile), contentOf(t, b.path))
		}
		return nil
	}
	require.NoError(t, p.run(t.Context()))
	t.Log(steps)
	require.Subset(t, steps, []string{
		"truncate", "drain the journal", "create", "copy a key", "copy entries", "truncate the copy", "rename", "sync the directory",
	})
	require.Equal(t, uint64(erasure), b.Purged())
	require.False(t, hasSecret(t, b.dir))
	b.work()
	b.requireWhole(b.Log, "after the purge")
	b.requireSurvives("after the purge", contentOf(t, b.path), nil)
	require.NoError(t, *b.failed)
}

// A full or failing disk leaves the log intact and not purged. Only if the rename may or may not be
// durable must the node stop.
func TestEachWriteOfAPurgeFails(t *testing.T) {
	t.Parallel()
	broken := errors.New("input/output error")
	for _, failing := range []string{"create", "mark", "copy a key", "copy entries", "rename", "sync the directory"} {
		t.Run(failing, func(t *testing.T) {
			t.Parallel()
			b := newBusyLog(t)
			p := &purge{log: b.Log, index: erasure, through: erasure, copied: erasure}
			p.before = func(step string) error { return map[string]error{failing: broken}[step] }
			require.ErrorIs(t, p.run(t.Context()), broken)
			require.Zero(t, b.Purged())
			require.NoFileExists(t, b.path+copySuffix)
			if failing == "sync the directory" {
				require.ErrorIs(t, *b.failed, broken)
				require.ErrorIs(t, b.StoreLog(sized(b.applied+2, b.term, 1)), broken)
				return
			}
			b.work()
			b.requireWhole(b.Log, "after the failure")
			require.NoError(t, *b.failed)
		})
	}
}

// After a snapshot from the leader, Raft drops the whole log and continues at a later index.
func TestTheLogIsDroppedDuringAPurge(t *testing.T) {
	t.Parallel()
	b := newBusyLog(t)
	p := &purge{log: b.Log, index: erasure, through: erasure, copied: erasure}
	p.before = func(step string) error {
		if step == "copy entries" && b.applied < 100 {
			require.NoError(t, b.DeleteRange(0, 100))
			b.entries, b.applied = []*raft.Log{sized(101, b.term, 10)}, 100
			require.NoError(t, b.StoreLogs(b.entries))
		}
		return nil
	}
	require.NoError(t, p.run(t.Context()))
	b.requireWhole(b.Log, "after the purge")
}

func TestAPurgeCanKeepEntriesBeforeItsIndex(t *testing.T) {
	t.Parallel()
	b := newBusyLog(t)
	require.NoError(t, b.Purge(t.Context(), b.applied, erasure))
	require.Equal(t, b.applied, b.Purged())
	require.False(t, hasSecret(t, b.dir))
	b.requireWhole(b.Log, "after the purge")
}

// The journal keeps its records long after their entries have moved.
func TestAPurgeRemovesTheJournal(t *testing.T) {
	t.Parallel()
	b := newBusyLog(t)
	last := b.entries[len(b.entries)-1].Index
	require.NoError(t, b.StoreLog(&raft.Log{Index: last + 1, Term: b.term, Data: []byte(secret)}))
	require.NoError(t, b.StoreLog(sized(last+2, b.term, 1)))
	require.Contains(t, string(contentOf(t, filepath.Join(b.dir, JournalFile))), secret)
	b.applied = last + 2
	require.NoError(t, b.Purge(t.Context(), last+1, last+1))
	require.False(t, hasSecret(t, b.dir))
	requireBounds(t, b.Log, last+2, last+2)
}

func TestACutRemovesEntriesWithoutCountingAsAPurge(t *testing.T) {
	t.Parallel()
	b := newBusyLog(t)
	require.NoError(t, b.Purge(t.Context(), erasure, erasure))
	startJournal(t, b.Log)
	last := b.entries[len(b.entries)-1].Index
	require.NoError(t, b.StoreLog(&raft.Log{Index: last + 1, Term: b.term, Data: []byte(secret)}))
	require.NoError(t, b.StoreLog(sized(last+2, b.term, 1)))
	require.Contains(t, string(contentOf(t, filepath.Join(b.dir, JournalFile))), secret)
	b.applied = last + 2
	require.NoError(t, b.Cut(t.Context(), last+1))
	require.False(t, hasSecret(t, b.dir))
	requireBounds(t, b.Log, last+2, last+2)
	require.NoError(t, b.readPurged())
	require.EqualValues(t, erasure, b.Purged())
}

// A deposed leader may have written a retry of an erased event that was never committed.
func TestDroppingTheLastEntriesRequiresAnotherPurge(t *testing.T) {
	t.Parallel()
	b := newBusyLog(t)
	require.NoError(t, b.Purge(t.Context(), erasure, erasure))
	require.NoError(t, b.DeleteRange(0, erasure+1))
	require.Equal(t, uint64(erasure), b.Purged(), "the first entries were committed")
	startJournal(t, b.Log)
	last := b.applied + 2
	require.NoError(t, b.StoreLog(&raft.Log{Index: last, Term: b.term, Data: bytes.Repeat([]byte(secret), 1000)}))
	require.NoError(t, b.DeleteRange(last, last))
	require.True(t, hasSecret(t, b.dir))
	require.Zero(t, b.Purged())
	require.NoError(t, b.readPurged())
	require.Zero(t, b.Purged(), "even after a restart")
	require.NoError(t, b.Purge(t.Context(), erasure, erasure))
	require.False(t, hasSecret(t, b.dir))
}

func TestAPurgeCopiesSmallEntriesInSeveralTransactions(t *testing.T) {
	t.Parallel()
	b := newBusyLog(t)
	small := make([]*raft.Log, 10_000)
	last := b.entries[len(b.entries)-1].Index
	for i := range small {
		last++
		small[i] = &raft.Log{Index: last, Term: b.term}
	}
	require.NoError(t, b.StoreLogs(small))
	b.applied = last
	p := b.newPurge(erasure, erasure)
	copied := p.copied
	p.before = func(string) error {
		require.Less(t, p.copied-copied, uint64(5000))
		copied = p.copied
		return nil
	}
	require.NoError(t, p.run(t.Context()))
	require.Equal(t, last, copied)
}
