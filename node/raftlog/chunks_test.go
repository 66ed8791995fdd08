package raftlog

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/durable"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func openTestChunks(t require.TestingT, dir string) *chunks {
	c, err := openChunks(filepath.Join(dir, File), writable, durable.SyncDir)
	require.NoError(t, err)
	return c
}

// sized returns an entry with size bytes of data.
func sized(index, term uint64, size int) *raft.Log {
	return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: bytes.Repeat([]byte{byte(index + term)}, size)}
}

// values reads the entries' values from a closed file, by key.
func values(t require.TestingT, dir string) map[uint64][]byte {
	db, err := bbolt.Open(filepath.Join(dir, File), 0o600, &bbolt.Options{Timeout: time.Second, ReadOnly: true})
	require.NoError(t, err)
	found := make(map[uint64][]byte)
	require.NoError(t, db.View(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("logs")).ForEach(func(key, value []byte) error {
			found[binary.BigEndian.Uint64(key)] = append([]byte(nil), value...)
			return nil
		})
	}))
	require.NoError(t, db.Close())
	return found
}

// These are the bytes in existing data directories. Another version of go-msgpack would write the
// time in a different format, and couldn't read this one.
func TestChunksGolden(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := openTestChunks(t, dir)
	entry := raft.Log{
		Index: 5, Term: 2, Data: []byte("hello"), Extensions: []byte{1, 2, 3, 4},
		AppendedAt: time.Unix(1_700_000_000, 123_456_789).UTC(),
	}
	require.NoError(t, c.StoreLogs([]*raft.Log{&entry, sized(6, 2, 2*chunkBytes)}))
	var got raft.Log
	require.NoError(t, c.GetLog(5, &got))
	require.Equal(t, entry, got)
	require.NoError(t, c.Close())
	found := values(t, dir)
	const golden = "86aa417070656e6465644174af010000000edce5e800075bcd15ffffa444617461a568656c6c6f" +
		"aa457874656e73696f6e73a401020304a5496e646578cd0500a45465726d02a45479706500"
	require.Equal(t, golden, hex.EncodeToString(found[0x500]))
	require.Len(t, found, 4)
	for _, key := range []uint64{0x600, 0x601, 0x602} {
		require.Contains(t, found, key)
	}
}

func TestEntriesOfAllSizesAreKept(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := openTestChunks(t, dir)
	var logs []*raft.Log
	for n := range 4 {
		for around := -1; around <= 1; around++ {
			logs = append(logs, sized(uint64(len(logs)+1), 2, max(0, n*chunkBytes+around)))
		}
	}
	logs = append(logs, sized(uint64(len(logs)+1), 2, maxEntryBytes))
	require.NoError(t, c.StoreLogs(logs))
	for range 2 { // now, and after a restart
		for _, want := range logs {
			var got raft.Log
			require.NoError(t, c.GetLog(want.Index, &got))
			require.True(t, bytes.Equal(want.Data, got.Data), "%d bytes, and %d were read", len(want.Data), len(got.Data))
		}
		require.NoError(t, c.Close())
		c = openTestChunks(t, dir)
	}
	require.NoError(t, c.Close())
}

// With one more chunk, the last chunk would have the key of the next entry.
func TestAnEntryOfTooManyChunksIsRefused(t *testing.T) {
	t.Parallel()
	c := openTestChunks(t, t.TempDir())
	defer func() { require.NoError(t, c.Close()) }()
	require.NoError(t, c.StoreLog(sized(1, 1, 1)))
	err := c.StoreLogs([]*raft.Log{sized(2, 1, 1), sized(3, 1, maxEntryBytes+1)})
	require.EqualError(t, err, "entry 3 has 4128768 bytes of data; the log takes entries of up to 4128767")
	last, err := c.LastIndex()
	require.NoError(t, err)
	require.Equal(t, uint64(1), last, "nothing was stored")
}

// No matter what is stored, and truncated at either end, the log contains exactly the remaining
// entries, and no leftover chunks.
func TestChunksModel(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	newDir := t.TempDir
	rapid.Check(t, func(t *rapid.T) {
		dir := newDir()
		c := openTestChunks(t, dir)
		var model []*raft.Log
		for range rapid.IntRange(1, 8).Draw(t, "steps") {
			n := rapid.IntRange(0, 20).Draw(t, "n")
			if kept := len(model) - n; kept > 0 && rapid.Bool().Draw(t, "truncate") {
				if rapid.Bool().Draw(t, "front") {
					require.NoError(t, c.DeleteRange(0, model[n].Index-1))
					model = model[n:]
				} else {
					require.NoError(t, c.DeleteRange(model[kept-1].Index+1, model[len(model)-1].Index+1))
					model = model[:kept]
				}
				continue
			}
			next := uint64(1)
			if len(model) > 0 {
				next = model[len(model)-1].Index + 1
			}
			var logs []*raft.Log
			for i := range n {
				size := rapid.SampledFrom([]int{1, 100, chunkBytes, 3 * chunkBytes, 20 * chunkBytes}).Draw(t, "size")
				logs = append(logs, sized(next+uint64(i), uint64(len(model)+1), size))
			}
			require.NoError(t, c.StoreLogs(logs))
			model = append(model, logs...)
		}
		requireHolds(t, c, dir, model)
	})
}

// requireHolds checks that the log contains exactly these entries. It closes the log.
func requireHolds(t require.TestingT, c *chunks, dir string, want []*raft.Log) {
	count := 0
	for _, w := range want {
		var got raft.Log
		require.NoError(t, c.GetLog(w.Index, &got))
		require.Equal(t, w.Term, got.Term)
		require.Equal(t, w.Data, got.Data)
		count += len(w.Data)/chunkBytes + 1
	}
	require.NoError(t, c.Close())
	require.Len(t, values(t, dir), count)
}

// If a crash happens before bbolt has written the last page of a commit, which makes the commit
// valid, the log contains no part of the entry, no matter how many chunks it has.
func TestAnEntryIsWholeOrAbsentAfterACrash(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := openTestChunks(t, dir)
	require.NoError(t, c.StoreLog(sized(1, 1, 10*chunkBytes)))
	require.NoError(t, c.StoreLogs([]*raft.Log{sized(2, 1, 10*chunkBytes), sized(3, 1, 10*chunkBytes)}))
	file, err := os.ReadFile(filepath.Join(dir, File))
	require.NoError(t, err)
	require.NoError(t, c.Close())

	// bbolt writes the first two pages alternately. The one with the higher transaction id, at byte
	// 64, is valid.
	pageSize := os.Getpagesize()
	first, second := file[:pageSize], file[pageSize:2*pageSize]
	if binary.NativeEndian.Uint64(first[64:]) > binary.NativeEndian.Uint64(second[64:]) {
		clear(first)
	} else {
		clear(second)
	}
	crashed := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(crashed, File), file, 0o600))
	requireHolds(t, openTestChunks(t, crashed), crashed, []*raft.Log{sized(1, 1, 10*chunkBytes)})
}

// Raft reads entries while it truncates the log and replaces them. A reader gets either a complete
// entry or none.
func TestAnEntryIsReadWholeWhileItIsReplaced(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	c := openTestChunks(t, t.TempDir())
	defer func() { require.NoError(t, c.Close()) }()
	const size = 200 * chunkBytes
	replaced := make(chan error, 1)
	go func() {
		var err error
		for term := uint64(1); term <= 20 && err == nil; term++ {
			err = errors.Join(c.DeleteRange(1, 1), c.StoreLog(sized(1, term, size)))
		}
		replaced <- err
	}()
	for {
		var got raft.Log
		if err := c.GetLog(1, &got); !errors.Is(err, raft.ErrLogNotFound) {
			require.NoError(t, err)
			require.True(t, bytes.Equal(sized(1, got.Term, size).Data, got.Data), "chunks of several entries")
		}
		select {
		case err := <-replaced:
			require.NoError(t, err)
			return
		default:
		}
	}
}

func TestAChunkThatIsLostOrAnotherIsNamed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := openTestChunks(t, dir)
	require.NoError(t, c.StoreLogs([]*raft.Log{sized(1, 1, 3*chunkBytes), sized(2, 1, 1), sized(3, 1, 1)}))
	require.NoError(t, c.BoltStore.DeleteRange(0x102, 0x102))
	var got raft.Log
	err := c.GetLog(1, &got)
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, "entry 1 has lost its chunk 2")
	require.NoError(t, c.Close())

	third := values(t, dir)[0x300]
	db, err := bbolt.Open(filepath.Join(dir, File), 0o600, nil)
	require.NoError(t, err)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		logs := tx.Bucket([]byte("logs"))
		return errors.Join(
			logs.Put(binary.BigEndian.AppendUint64(nil, 0x200), third),
			logs.Put(binary.BigEndian.AppendUint64(nil, 0x300), []byte("no msgpack")))
	}))
	require.NoError(t, db.Close())
	c = openTestChunks(t, dir)
	defer func() { require.NoError(t, c.Close()) }()
	err = c.GetLog(2, &got)
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, "entry 2 holds a chunk of entry 3")
	err = c.GetLog(3, &got)
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, "entry 3 cannot be decoded")
}

// A file written by raft-boltdb alone, or by a later version, has different keys.
func TestALogOfAnotherFormatIsRefusedByName(t *testing.T) {
	t.Parallel()
	for want, write := range map[string]func(*raftboltdb.BoltStore) error{
		"unknown format version 0; this program knows 1": func(s *raftboltdb.BoltStore) error { return s.StoreLog(sized(1, 1, 1)) },
		"unknown format version 2; this program knows 1": func(s *raftboltdb.BoltStore) error { return s.SetUint64(formatKey, 2) },
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, File)
		s, err := raftboltdb.NewBoltStore(path)
		require.NoError(t, err)
		require.NoError(t, write(s))
		require.NoError(t, s.Close())
		_, err = Open(dir, Options{})
		require.ErrorIs(t, err, store.ErrFormat)
		require.ErrorContains(t, err, path)
		require.ErrorContains(t, err, want)
	}
}

// Otherwise, a power loss could remove the new file's name, and with it all of its data.
func TestTheNewFilesDirectoryIsSynced(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, File)
	broken := errors.New("input/output error")
	_, err := openChunks(path, writable, func(synced string) error {
		require.Equal(t, dir, synced)
		require.FileExists(t, path)
		return broken
	})
	require.ErrorIs(t, err, broken)
}

// This measures how many bytes of pages a commit writes per byte of an entry. Without chunks, the
// ratio is 4.5.
func TestLargeEntriesAreWrittenAboutOnce(t *testing.T) {
	t.Parallel()
	c := openTestChunks(t, t.TempDir())
	defer func() { require.NoError(t, c.Close()) }()
	const entries, size = 20, 512 << 10
	for i := range uint64(entries) {
		require.NoError(t, c.StoreLog(sized(i+1, 1, size)))
	}
	require.Less(t, written(c), 1.2*entries*size)
}

// written returns the size of the written pages in bytes, without the 4 KiB at the end of each
// commit.
func written(c *chunks) float64 {
	stats := c.Stats()
	return float64(stats.TxStats.GetPageAlloc())
}
