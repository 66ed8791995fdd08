package store

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// These tests check what the store assumes about Pebble. README.md has the list.

func TestTheAssumptionsWereCheckedForThisVersionOfPebble(t *testing.T) {
	t.Parallel()
	versionIn := func(file, pattern string) string {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		match := regexp.MustCompile(pattern).FindSubmatch(text)
		require.NotNil(t, match, "%s names no version of Pebble", file)
		return string(match[1])
	}
	require.Equal(t, versionIn("README.md", `Pebble\*\* \((v\S+),`), versionIn("../../go.mod", `cockroachdb/pebble/v\d+ (v\S+)`),
		"check the assumptions in README.md against the new version, and then name it there")
}

// Pebble's hash table only compiles with the versions of Go that its build tags name.
func TestTheManualNamesTheFirstGoThatPebbleLacks(t *testing.T) {
	t.Parallel()
	dir, err := exec.CommandContext(t.Context(), "go", "list", "-m", "-f", "{{.Dir}}", "github.com/cockroachdb/swiss").Output()
	require.NoError(t, err)
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "runtime_go1.20.go"))
	require.NoError(t, err)
	require.Contains(t, string(source), "type hashFn ")
	first := regexp.MustCompile(`//go:build .*!go(1\.\d+)`).FindSubmatch(source)
	require.NotNil(t, first, "swiss has no last version of Go any more, so remove that section of docs/go.md")
	manual, err := os.ReadFile("../../docs/go.md")
	require.NoError(t, err)
	require.Contains(t, string(manual), "With Go "+string(first[1])+" or later")
	require.Contains(t, string(manual), "undefined: hashFn")
}

// barePebble is a database with the store's options, and without the store's background work.
type barePebble struct {
	*pebble.DB
	t *testing.T
}

func openBarePebble(t *testing.T) barePebble {
	t.Helper()
	return openBarePebbleOn(t, vfs.NewMem())
}

func openBarePebbleOn(t *testing.T, disk vfs.FS) barePebble {
	t.Helper()
	options, err := Options{FS: disk}.withDefaults()
	require.NoError(t, err)
	o := newStore(testDir, options).writableOptions(new(generation))
	o.ErrorIfNotExists, o.EventListener = false, nil
	db, err := pebble.Open(testDir, o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return barePebble{db, t}
}

// flushBlocks writes one table with the keys of these blocks.
func (p barePebble) flushBlocks(ids ...uint64) {
	for _, id := range ids {
		require.NoError(p.t, p.Set(layout.BlockKey(id), []byte("events"), pebble.NoSync))
	}
	require.NoError(p.t, p.Flush())
}

func (p barePebble) levels() [][]pebble.SSTableInfo {
	levels, err := p.SSTables()
	require.NoError(p.t, err)
	return levels
}

// merge compacts all blocks, and returns the resulting table.
func (p barePebble) merge() pebble.SSTableInfo {
	require.NoError(p.t, p.Compact(p.t.Context(), layout.BlockKey(0), layout.KeyAfter(kindBlock), false))
	return p.onlyTable()
}

func (p barePebble) onlyTable() pebble.SSTableInfo {
	levels, err := p.SSTables(pebble.WithProperties())
	require.NoError(p.t, err)
	tables := slices.Concat(levels...)
	require.Len(p.t, tables, 1)
	return tables[0]
}

func (p barePebble) hasDurableKey() bool {
	durable := &pebble.IterOptions{OnlyReadGuaranteedDurable: true}
	found, err := view.Iterate(p.DB, durable, func(it *pebble.Iterator) (bool, error) { return it.First(), nil })
	assert.NoError(p.t, err)
	return found
}

// Once a write reads as durable, Raft may drop its entry, and lookups only search the listed tables for its keys.
func TestADurableKeyIsListedAndSurvivesAPowerLoss(t *testing.T) {
	t.Parallel()
	type moment struct {
		disk   vfs.FS
		levels [][]pebble.SSTableInfo
	}
	var (
		watched      atomic.Pointer[barePebble]
		firstDurable atomic.Pointer[moment]
	)
	disk := vfs.NewCrashableMem()
	look := func() {
		if p := watched.Load(); p != nil && p.hasDurableKey() {
			firstDurable.CompareAndSwap(nil, &moment{disk.CrashClone(vfs.CrashCloneCfg{}), p.levels()})
		}
	}
	p := openBarePebbleOn(t, errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			look()
		}
		return nil
	})))
	watched.Store(&p)
	p.flushBlocks(1)
	look()
	watched.Store(nil)

	first := firstDurable.Load()
	require.NotNil(t, first)
	assert.NotEmpty(t, slices.Concat(first.levels...), "a retry would be stored again")
	assert.True(t, openBarePebbleOn(t, first.disk).hasDurableKey(), "the event would be lost")
}

// Lookups keep a table's filter and index under its number. With another table's, they would miss a key.
func TestATablesNumberAlwaysNamesTheSameFile(t *testing.T) {
	t.Parallel()
	disk := vfs.NewMem()
	p, contents := openBarePebbleOn(t, disk), make(map[string][]byte)
	compare := func() {
		for _, table := range slices.Concat(p.levels()...) {
			name := fmt.Sprintf("%06d.sst", uint64(table.FileNum))
			f, err := disk.Open(disk.PathJoin(testDir, name))
			require.NoError(t, err)
			content, err := io.ReadAll(f)
			require.NoError(t, err)
			require.NoError(t, f.Close())
			if earlier, ok := contents[name]; ok {
				require.Equal(t, earlier, content, name)
			}
			contents[name] = content
		}
	}
	for id := range uint64(4) {
		p.flushBlocks(1, 2+id)
		compare()
		p.merge()
		compare()
	}
}

// A table with only high numbers counts as young, and isn't searched for a key that the filter of young keys lacks.
func TestACompactionNeverMakesAnOldKeyLookYoung(t *testing.T) {
	t.Parallel()
	// Pebble sets the numbers in the last level to 0. A snapshot makes it keep them, as it does in the other levels.
	for _, keepsNumbers := range []bool{false, true} {
		p := openBarePebble(t)
		if keepsNumbers {
			snapshot := p.NewSnapshot()
			t.Cleanup(func() { require.NoError(t, snapshot.Close()) })
		}
		p.flushBlocks(2)
		old := p.onlyTable()
		p.flushBlocks(1, 3)
		require.LessOrEqual(t, p.merge().SmallestSeqNum, old.SmallestSeqNum)
	}
}

func TestATableHasOnlyTheNewestVersionOfAKey(t *testing.T) {
	t.Parallel()
	p := openBarePebble(t)
	p.flushBlocks(1, 1)
	require.EqualValues(t, 1, p.onlyTable().Properties.NumEntries, "after a flush")
	p.flushBlocks(1)
	require.EqualValues(t, 1, p.merge().Properties.NumEntries, "after a compaction")
}

func TestSequenceNumbersTellEarlierWritesFromLaterOnes(t *testing.T) {
	t.Parallel()
	p, keys := openBarePebble(t), pebble.KeyRange{Start: layout.BlockKey(1), End: layout.BlockKey(2)}
	p.flushBlocks(1)
	p.flushBlocks(1)
	through := reclaim.LastSeqNum(p.levels())
	require.False(t, reclaim.IsMerged(p.levels(), keys, through))
	require.NoError(t, p.Compact(t.Context(), keys.Start, keys.End, false))
	require.True(t, reclaim.IsMerged(p.levels(), keys, through))
	p.flushBlocks(1)
	require.True(t, reclaim.IsMerged(p.levels(), keys, through), "later writes must not keep a purge busy")
	require.False(t, reclaim.IsMerged(p.levels(), keys, reclaim.LastSeqNum(p.levels())))
}

func TestAnExcisedTableBeginsWithAKeyThatItHas(t *testing.T) {
	t.Parallel()
	p := openBarePebble(t)
	p.flushBlocks(10, 20, 30)
	require.NoError(t, p.Excise(t.Context(), pebble.KeyRange{Start: layout.BlockKey(0), End: layout.BlockKey(15)}))
	tables := slices.Concat(p.levels()...)
	require.Len(t, tables, 1)
	require.True(t, tables[0].Virtual)
	require.Equal(t, layout.BlockKey(20), tables[0].Smallest.UserKey)
}
