package journal_test

import (
	"context"
	"encoding/hex"
	"errors"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/internal/journal"
	"github.com/oncelog/oncelog/node/internal/journal/journaltest"
)

// run starts a journal with a first entry. The channel gets the result of Run. It must be called in a bubble.
func run(t *testing.T, m *machine) (*journal.Journal, <-chan error) {
	t.Helper()
	j, ended := m.open(t), make(chan error, 1)
	require.NoError(t, j.StoreLog(entry(1, 1, 10)))
	go func() { ended <- j.Run(t.Context()) }()
	synctest.Wait()
	return j, ended
}

func TestTheStepsOfAWrite(t *testing.T) {
	t.Parallel()
	m := newMachine()
	j := m.open(t)
	require.NoError(t, errors.Join(j.StoreLog(entry(1, 1, 10)), j.Start()))
	var steps []string
	m.before = func(step string) error {
		steps = append(steps, step)
		return nil
	}
	require.NoError(t, j.StoreLogs([]*raft.Log{entry(2, 1, 500), entry(3, 1, 5000)}))
	require.Equal(t, []string{"write", "sync"}, steps, "a small write takes one sync")

	steps = nil
	require.NoError(t, j.StoreLog(entry(4, 1, pages*pageBytes)))
	require.Equal(t, []string{"store entries"}, steps, "a large write is written once, and takes the others along")
	require.Len(t, m.store.all(), 4)

	steps = nil
	require.NoError(t, errors.Join(j.StoreLog(entry(5, 1, 10)), j.DeleteRange(1, 3)))
	require.Equal(t, []string{"write", "sync", "delete entries"}, steps, "the head's truncation leaves the file alone")
}

func TestEntriesMoveWithinASecondOrWhenTheFileIsHalfFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMachine()
		j, _ := run(t, m)
		require.NoError(t, j.StoreLog(entry(2, 1, 10)))
		synctest.Wait()
		require.Len(t, m.store.all(), 1)
		time.Sleep(time.Second)
		synctest.Wait()
		require.Len(t, m.store.all(), 2)

		for i := range uint64(pages / 2) {
			require.NoError(t, j.StoreLog(entry(3+i, 1, 10)))
		}
		synctest.Wait()
		require.Len(t, m.store.all(), 2+pages/2)
	})
}

func TestRunEndsWithItsFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newMachine()
		j, ended := run(t, m)
		require.NoError(t, j.Drain())
		require.NoError(t, <-ended)
		require.Nil(t, m.file())
	})
}

func TestWithoutRoomForTheFileWritesGoToTheStore(t *testing.T) {
	t.Parallel()
	m, full := newMachine(), syscall.ENOSPC
	j := m.open(t)
	m.before = func(step string) error { return map[string]error{"write": full}[step] }
	require.ErrorIs(t, j.Run(t.Context()), full)
	require.Nil(t, m.file())
	require.NoError(t, errors.Join(j.StoreLog(entry(1, 1, 10)), j.StoreLog(entry(2, 1, 10))))
	require.Len(t, m.store.all(), 2)

	m.before = func(step string) error { return map[string]error{"sync": syscall.EIO}[step] }
	require.ErrorIs(t, j.Run(t.Context()), syscall.EIO)
	require.ErrorIs(t, j.StoreLog(entry(3, 1, 10)), syscall.EIO, "a failed sync stops the node")
}

// Raft deletes an entry before it replaces it, but other callers may not.
func TestAnOverwrittenEntryDoesNotReturn(t *testing.T) {
	t.Parallel()
	c := newCrashed(t)
	j := c.open(t)
	require.NoError(t, errors.Join(j.Start(), j.StoreLog(entry(11, 1, 10)), j.StoreLog(entry(12, 1, 10))))
	require.NoError(t, j.StoreLog(entry(12, 2, 10)))
	require.EqualValues(t, 2, readAll(t, c.with(c.file()).open(t))[12-1].Term)
}

func TestReadersSeeOneLogWhileEntriesMove(t *testing.T) {
	t.Parallel()
	const count = 500
	j := newMachine().open(t)
	ctx, stop := context.WithCancel(t.Context())
	var others sync.WaitGroup
	defer others.Wait()
	defer stop()
	require.NoError(t, errors.Join(j.StoreLog(entry(1, 1, 10)), j.Start()))
	others.Go(func() {
		for ctx.Err() == nil {
			if err := j.Run(ctx); err != nil {
				t.Error(err)
			}
		}
	})
	others.Go(func() {
		for previous := uint64(0); ctx.Err() == nil; {
			last, _ := j.LastIndex()
			if err := j.GetLog(last, new(raft.Log)); err != nil || last < previous {
				t.Errorf("entry %d after entry %d: %v", last, previous, err)
			}
			previous = last
		}
	})
	for index := uint64(2); index <= count; index++ {
		require.NoError(t, j.StoreLog(entry(index, 1, 3000)))
		if index%100 == 0 {
			require.NoError(t, j.Drain())
		}
	}
	require.Len(t, readAll(t, j), count)
}

// A later version must replay what this one leaves in a crash.
func TestTheFormatStaysReadable(t *testing.T) {
	t.Parallel()
	file := make([]byte, pages*pageBytes)
	sector, err := hex.DecodeString("600c3574" + "0123456789abcdef" + "00000000" + "0000000000000008" + "0000002b" +
		"0000000000000002" + "0000000000000007" + "00" + "0000000000000002" + "00000007" + "00000004" + "00000002" +
		"01020302" + "0207")
	require.NoError(t, err)
	copy(file, sector)
	disk := journaltest.NewDisk()
	disk.Put(file) // the other sectors are damaged, which doesn't keep this one from being read
	log := []*raft.Log{entry(1, 7, 2), entry(2, 7, 2)}
	require.True(t, isSameLog(log, readAll(t, assemble(disk, log[:1], 0x0123456789abcdef, true).open(t))))
}

// The failed record may be in the file. If the store forgot the file, that record would look like a loss.
func TestAfterAFailedWriteAStopChangesNothing(t *testing.T) {
	t.Parallel()
	m := newMachine()
	j := m.open(t)
	require.NoError(t, errors.Join(j.StoreLog(entry(1, 1, 10)), j.Start(), j.StoreLog(entry(2, 1, 10))))
	m.before = func(step string) error { return map[string]error{"sync": syscall.EIO, "remove": syscall.EIO}[step] }
	require.ErrorIs(t, j.StoreLog(entry(3, 1, 10)), syscall.EIO)
	require.ErrorIs(t, j.Drain(), syscall.EIO)
	require.ErrorIs(t, j.Close(), syscall.EIO)

	m.before = func(string) error { return nil }
	require.Len(t, readAll(t, m.open(t)), 3)
	require.Empty(t, m.lost)
}
