package raftlog

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
)

func TestMain(m *testing.M) {
	// bbolt leaves a goroutine behind when it panics on a corrupted file.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("go.etcd.io/bbolt.(*DB).freepages.func2"))
}

// openTestLog opens the log in a directory. The returned variable contains its last failure.
func openTestLog(t *testing.T, dir string) (*Log, *error) {
	t.Helper()
	failed := new(error)
	l, err := Open(dir, Options{Fail: func(err error) { *failed = err }})
	require.NoError(t, err)
	return l, failed
}

// entries returns entries of term 2 with the indexes from from to to, inclusive.
func entries(from, to uint64) (logs []*raft.Log) {
	for i := from; i <= to; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: 2, Type: raft.LogCommand, Data: bytes.Repeat([]byte{byte(i)}, 100)})
	}
	return logs
}

func TestAReadAfterCloseIsNoFailureOfTheDisk(t *testing.T) {
	t.Parallel()
	l, failed := openTestLog(t, t.TempDir())
	require.NoError(t, l.Close())
	_, err := l.LastIndex()
	require.Error(t, err)
	require.NoError(t, *failed)
}

func TestLogKeepsEntriesAsTheyWere(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	logs := entries(1, 3)
	logs[1].AppendedAt = time.Unix(1_700_000_000, 123_456_789).UTC()
	for range 2 { // the first round writes the entries, and the second one reads them after a restart
		l, failed := openTestLog(t, dir)
		if last, err := l.LastIndex(); last == 0 {
			require.NoError(t, err)
			require.NoError(t, l.StoreLogs(logs))
			_, err := l.GetUint64(TermKey)
			require.EqualError(t, err, "not found", "Raft compares this text")
			require.NoError(t, l.SetUint64(TermKey, 1<<40))
		}
		require.Nil(t, logs[0].Extensions, "the entry is Raft's, and stays as it is")
		var got raft.Log
		require.NoError(t, l.GetLog(2, &got))
		require.Equal(t, *logs[1], got)
		require.Equal(t, raft.ErrLogNotFound, l.GetLog(9, &got), "Raft compares this error")
		term, err := l.GetUint64(TermKey)
		require.NoError(t, err)
		require.Equal(t, uint64(1<<40), term)
		require.NoError(t, *failed)
		require.NoError(t, l.Close())
	}
}

func TestLogTruncates(t *testing.T) {
	t.Parallel()
	const chunk = 512
	dir := t.TempDir()
	l, failed := openTestLog(t, dir)
	var got raft.Log
	require.NoError(t, l.StoreLogs(entries(1, 3*chunk)))
	require.NoError(t, l.DeleteRange(1, 2*chunk+5))
	require.NoError(t, l.DeleteRange(3*chunk-1, 3*chunk))
	for range 2 { // now, and after a restart
		requireBounds(t, l, 2*chunk+6, 3*chunk-2)
		require.Equal(t, raft.ErrLogNotFound, l.GetLog(2*chunk+5, &got))
		require.NoError(t, l.GetLog(2*chunk+6, &got))
		require.NoError(t, l.GetLog(3*chunk-2, &got))
		require.Equal(t, raft.ErrLogNotFound, l.GetLog(3*chunk-1, &got))
		require.NoError(t, l.Close())
		l, failed = openTestLog(t, dir)
	}
	require.NoError(t, l.StoreLogs(entries(3*chunk-1, 3*chunk+10)))
	requireBounds(t, l, 2*chunk+6, 3*chunk+10)
	require.NoError(t, l.DeleteRange(0, 3*chunk+10))
	requireBounds(t, l, 0, 0)
	require.NoError(t, l.StoreLogs(entries(9_000, 9_001)))
	requireBounds(t, l, 9_000, 9_001)
	require.NoError(t, *failed)
	require.NoError(t, l.Close())
}

func requireBounds(t *testing.T, l *Log, wantFirst, wantLast uint64) {
	t.Helper()
	first, err := l.FirstIndex()
	require.NoError(t, err)
	last, err := l.LastIndex()
	require.NoError(t, err)
	require.Equal(t, [2]uint64{wantFirst, wantLast}, [2]uint64{first, last})
}

// readLog opens a log and reads entries 1 to last.
func readLog(dir string, last uint64) (failed, err error) {
	l, err := Open(dir, Options{Fail: func(err error) { failed = err }})
	if err != nil {
		return nil, err
	}
	var got raft.Log
	for i := uint64(1); i <= last && err == nil; i++ {
		err = l.GetLog(i, &got)
	}
	_ = l.protect("close", l.Close)
	return failed, err
}

func TestLogFindsAFlippedBit(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, _ := openTestLog(t, dir)
	for i := range uint64(5) {
		require.NoError(t, l.StoreLogs(entries(i+1, i+1)))
	}
	require.NoError(t, l.Close())
	path := filepath.Join(dir, File)
	file, err := os.ReadFile(path)
	require.NoError(t, err)
	at := bytes.Index(file, bytes.Repeat([]byte{4}, 100))
	require.Positive(t, at)
	for at > 0 { // change every copy in bbolt's pages
		file[at+50] ^= 1
		at = bytes.Index(file, bytes.Repeat([]byte{4}, 100))
	}
	require.NoError(t, os.WriteFile(path, file, 0o600))
	failed, err := readLog(dir, 5)
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, path)
	require.ErrorContains(t, err, "entry 4")
	require.Equal(t, err, failed, "and the node is told to stop")
}

func TestLogRefusesAFileThatIsNone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l, _ := openTestLog(t, dir)
	require.NoError(t, l.StoreLogs(entries(1, 2000)))
	require.NoError(t, l.Close())
	path := filepath.Join(dir, File)
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	for name, content := range map[string][]byte{
		"cut":      whole[:bytes.Index(whole, bytes.Repeat([]byte{200}, 100))],
		"cut head": whole[:5000],
		"garbage":  bytes.Repeat([]byte("garbage "), 4096),
	} {
		require.NoError(t, os.WriteFile(path, content, 0o600))
		_, err := readLog(dir, 2000)
		require.ErrorContains(t, err, path, name)
	}
}

// brokenStore fails or hangs in one operation.
type brokenStore struct {
	Store
	err  error
	hold chan struct{}
}

func (s *brokenStore) StoreLogs([]*raft.Log) error {
	if s.hold != nil {
		<-s.hold
	}
	return s.err
}

func (s *brokenStore) SetUint64([]byte, uint64) error { return s.err }

func (s *brokenStore) GetUint64([]byte) (uint64, error) { return 0, nil }

func TestLogThatFailsEndsTheNode(t *testing.T) {
	t.Parallel()
	for name, operate := range map[string]func(*Log) error{
		"append": func(l *Log) error { return l.StoreLogs(entries(1, 1)) },
		"vote":   func(l *Log) error { return l.SetUint64(TermKey, 3) },
	} {
		var failed error
		broken := errors.New("input/output error")
		l := New(&brokenStore{err: broken}, "raft.db", Options{Fail: func(err error) { failed = err }})
		require.ErrorIs(t, operate(l), broken, name)
		require.ErrorIs(t, failed, broken, name)
	}
}

func TestLogThatHangsEndsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		failed := make(chan error, 1)
		hold := make(chan struct{})
		l := New(&brokenStore{hold: hold}, "raft.db", Options{Fail: func(err error) { failed <- err }})
		go func() { _ = l.StoreLogs(entries(1, 1)) }()
		before := time.Now()
		require.ErrorContains(t, <-failed, "the disk hangs")
		require.Equal(t, StallLimit, time.Since(before))
		close(hold)
	})
}
