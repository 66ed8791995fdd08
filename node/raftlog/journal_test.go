package raftlog

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/internal/journal"
	"github.com/oncelog/oncelog/node/internal/journal/journaltest"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// startJournal gives a log a journal, unless it has one. Nothing moves its entries in the background.
func startJournal(t testing.TB, l *Log) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- l.RunJournal(ctx) }()
	testenv.Eventually(t, func() bool { return hasJournal(l) || len(ended) > 0 }, time.Minute, time.Millisecond)
	cancel()
	require.NoError(t, <-ended)
}

func hasJournal(l *Log) bool {
	generation, _ := l.GetUint64(journal.GenerationKey)
	return generation != 0
}

// smallJournal makes the tests quicker that copy or damage the file.
func smallJournal(c *journal.Config) { c.Pages = 32 }

// crashWithJournal returns a log whose last entries are only in its journal.
func crashWithJournal(t *testing.T) votedLog {
	t.Helper()
	v := newVotedLog(t)
	l, _ := openTestLog(t, v.dir)
	startJournal(t, l)
	for index := uint64(votedEntries + 1); index <= 2*votedEntries; index++ {
		require.NoError(t, l.StoreLog(&raft.Log{Index: index, Term: 2, Type: raft.LogNoop, Data: make([]byte, 1000)}))
	}
	require.NoError(t, l.Shrink(t.Context()), "the copy must expect the journal too")
	l.SkipFinalDrain()
	require.NoError(t, l.Close())
	return v
}

func TestVerifyReadsTheJournalAndAStartDrainsIt(t *testing.T) {
	t.Parallel()
	v := crashWithJournal(t)
	before := append(v.read(t, File), v.read(t, JournalFile)...)
	last, err := v.verify()
	require.NoError(t, err)
	require.EqualValues(t, 2*votedEntries, last)
	require.True(t, bytes.Equal(before, append(v.read(t, File), v.read(t, JournalFile)...)))

	l, _ := openTestLog(t, v.dir)
	require.NoError(t, l.RecoverJournal())
	require.NoFileExists(t, filepath.Join(v.dir, JournalFile))
	requireBounds(t, l, 1, 2*votedEntries)
	sizes := NewTruncation(1<<20, 1<<20)
	require.NoError(t, sizes.Seed(l, 0))
	require.InDelta(t, votedEntries*(100+1000), sizes.total, 1000, "the journal's entries count toward the log's size")
	require.NoError(t, l.Close())
}

// The journal is its own evidence, because the file committed can be a second behind.
func TestDamageToTheJournalIsNoticed(t *testing.T) {
	t.Parallel()
	v := crashWithJournal(t)
	require.NoError(t, os.Remove(filepath.Join(v.dir, committedFile)))
	path, whole, random := filepath.Join(v.dir, JournalFile), v.read(t, JournalFile), rand.New(rand.NewPCG(1, 1))
	for range 10 {
		damaged := bytes.Clone(whole)
		damaged[random.IntN(len(whole))] ^= 1 << random.IntN(8)
		require.NoError(t, os.WriteFile(path, damaged, 0o600))
		_, err := v.verify()
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
		require.ErrorContains(t, err, path+" has a sector at byte")
	}
	require.NoError(t, os.Remove(path))
	_, _, err := Verify(t.Context(), v.dir, v.node, uuid.New(), store.RaftPosition{})
	require.ErrorContains(t, err, path+" is missing")
}

// Nobody waits for a move, so only the watchdog can notice that it hangs.
func TestAMoveThatHangsOrFailsStopsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		failures, broken := make(chan error, 2), errors.New("input/output error")
		disk := &stallingStore{results: make(chan error)}
		l, err := Open(t.TempDir(), Options{
			Fail: func(err error) { failures <- err },
			Journal: func(c *journal.Config) {
				disk.Store = c.Store
				c.Store, c.Disk, c.Pages = disk, journaltest.NewDisk(), 8
			},
		})
		require.NoError(t, err)
		require.NoError(t, l.StoreLogs(entries(1, 1)))
		var running sync.WaitGroup
		running.Go(func() { _ = l.RunJournal(t.Context()) })
		synctest.Wait()
		require.NoError(t, l.StoreLogs(entries(2, 2)))
		begun := time.Now()
		require.ErrorContains(t, <-failures, "the disk hangs")
		require.Equal(t, time.Second+StallLimit, time.Since(begun))
		disk.results <- broken
		require.ErrorIs(t, <-failures, broken)
		running.Wait()
		require.ErrorIs(t, l.Close(), broken, "the journal stays for the next start")
	})
}

// stallingStore makes all writes after the first entry wait for their result.
type stallingStore struct {
	journal.Store
	results chan error
}

func (s *stallingStore) StoreLogs(logs []*raft.Log) error {
	if logs[0].Index > 1 {
		return <-s.results
	}
	return s.Store.StoreLogs(logs)
}

// With 12 ms for each write, creating the journal takes longer than StallLimit.
func TestASlowDiskGetsAJournalAndDelaysNoStop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := journaltest.NewDisk()
		disk.Before = func(string) error {
			time.Sleep(12 * time.Millisecond)
			return nil
		}
		l, err := Open(t.TempDir(), Options{
			Fail:    func(err error) { t.Error(err) },
			Journal: func(c *journal.Config) { c.Disk = disk },
		})
		require.NoError(t, err)
		begun := time.Now()
		stopping, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.NoError(t, l.RunJournal(stopping))
		require.Less(t, time.Since(begun), 2*time.Second)
		_, err = disk.Read()
		require.ErrorIs(t, err, os.ErrNotExist)

		startJournal(t, l)
		require.Greater(t, time.Since(begun), StallLimit)
		require.NoError(t, l.Close())
	})
}
