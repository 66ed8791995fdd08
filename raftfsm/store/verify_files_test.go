package store

import (
	"bytes"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// fewFiles is a file system that limits the open files of incoming snapshots.
type fewFiles struct {
	vfs.FS
	// Opening fails if limit files are open, and for the call with the number failing.
	limit, failing int64
	open, calls    atomic.Int64
}

func (f *fewFiles) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if !strings.Contains(name, incomingPrefix) {
		return f.FS.Open(name, options...)
	}
	if f.calls.Add(1) == f.failing || f.open.Load() >= f.limit {
		return nil, &os.PathError{Op: "open", Path: name, Err: syscall.EMFILE}
	}
	file, err := f.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	f.open.Add(1)
	return limitedFile{file, f}, nil
}

type limitedFile struct {
	vfs.File
	fs *fewFiles
}

func (f limitedFile) Close() error {
	f.fs.open.Add(-1)
	return f.File.Close()
}

// receivedTables returns a complete copy of a store that has a table for each of its blocks.
func receivedTables(t *testing.T, disk vfs.FS, blocks int) *Partial {
	sizes := defaultKeySizes(64 << 10)
	sizes.tableBytes = 1 << 10
	from, err := Open(testDir, Options{FS: vfs.NewMem(), FilterBytes: 64 << 10, sizes: sizes})
	require.NoError(t, err)
	defer func() { require.NoError(t, from.Close()) }()
	fillRandom(t, from, blocks, "a")
	levels, err := from.gen.db.SSTables(pebble.WithKeyRangeFilter(layout.BlockKey(0), layout.KeyAfter(kindBlock)))
	require.NoError(t, err)
	tables := 0
	for _, level := range levels {
		tables += len(level)
	}
	require.GreaterOrEqual(t, tables, blocks)

	p, err := openStore(t, disk).Partial("copy")
	require.NoError(t, err)
	require.NoError(t, p.Receive(bytes.NewReader(streamOf(t, from)), func(int64) {}))
	return p
}

func TestVerifyingACopyOpensFewFiles(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := receivedTables(t, &fewFiles{FS: vfs.NewMem(), limit: 200}, 300)
	_, err := p.Verify(t.Context(), func(float64) {})
	require.NoError(t, err)
}

// The receiver discards a corrupted copy, and the sender then suspects its own disk.
func TestAFileThatCannotBeOpenedIsNoCorruption(t *testing.T) {
	t.Parallel()
	disk := &fewFiles{FS: vfs.NewMem(), limit: 200}
	p := receivedTables(t, disk, 3)
	for disk.failing = 1; ; disk.failing++ {
		disk.calls.Store(0)
		_, err := p.Verify(t.Context(), func(float64) {})
		require.NotErrorIs(t, err, oncelog.ErrCorrupt, "call %d", disk.failing)
		require.NoError(t, p.store.checkFailed())
		if disk.calls.Load() < disk.failing {
			require.NoError(t, err)
			return
		}
	}
}
