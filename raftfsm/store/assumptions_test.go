package store

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// These tests check what a purge assumes about Pebble. README.md has the list.

// barePebble is a database with the store's options, and without the store's background work.
type barePebble struct {
	*pebble.DB
	t *testing.T
}

func openBarePebble(t *testing.T) barePebble {
	t.Helper()
	options, err := Options{FS: vfs.NewMem()}.withDefaults()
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

func TestSequenceNumbersTellEarlierWritesFromLaterOnes(t *testing.T) {
	t.Parallel()
	p, keys := openBarePebble(t), pebble.KeyRange{Start: layout.BlockKey(1), End: layout.BlockKey(2)}
	p.flushBlocks(1)
	p.flushBlocks(1)
	through := lastSeqNum(p.levels())
	require.False(t, isMerged(p.levels(), keys, through))
	require.NoError(t, p.Compact(t.Context(), keys.Start, keys.End, false))
	require.True(t, isMerged(p.levels(), keys, through))
	p.flushBlocks(1)
	require.True(t, isMerged(p.levels(), keys, through), "later writes must not keep a purge busy")
	require.False(t, isMerged(p.levels(), keys, lastSeqNum(p.levels())))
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
