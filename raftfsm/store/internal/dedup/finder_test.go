package dedup

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// keysOnly is a database without events.
type keysOnly struct {
	db    *pebble.DB
	files *Files
}

func (k keysOnly) Pebble() (*pebble.DB, string, *Files)             { return k.db, "db", k.files }
func (keysOnly) DurableIndex() (uint64, error)                      { return 0, nil }
func (keysOnly) AppendBlock(dst []Entry, _ uint64) ([]Entry, error) { return dst, nil }

// newKeysOnly stores the first n keys in several tables. Each id is the key's number plus 1.
func newKeysOnly(t *testing.T, n int) keysOnly {
	files := NewFiles(vfs.NewMem(), 10)
	o := &pebble.Options{FS: files, FormatMajorVersion: pebble.FormatNewest, DisableAutomaticCompactions: true}
	o.Levels[0].FilterPolicy = bloom.FilterPolicy(FilterBits(0))
	o.TargetFileSizes[0] = 64 << 10
	db, err := pebble.Open("db", o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	for i := range n {
		key, value := nthKey(i).Encode(), make([]byte, ValueLen)
		Value{ID: uint64(i + 1)}.Put(value)
		require.NoError(t, db.Set(key[:], value, pebble.NoSync))
	}
	require.NoError(t, db.Flush())
	return keysOnly{db, files}
}

func TestAKeyIsFoundIfItsListedTableIsGone(t *testing.T) {
	t.Parallel()
	source := newKeysOnly(t, 10_000)
	f := NewFinder(Config{
		FS: source.files, CacheBytes: 1 << 20, Sizes: DefaultSizes(64 << 10),
		OnMemory: func(int64, int64) {}, OnLookups: func(int, int) {},
	})
	defer f.Clear()
	countStored := func(keys, step int) int {
		var entries []*Entry
		for i := range keys {
			entries = append(entries, &Entry{Key: nthKey(i * step)})
		}
		slices.SortFunc(entries, func(a, b *Entry) int { return a.Compare(b.Key) })
		require.NoError(t, f.LookUp(source, entries))
		return len(slices.DeleteFunc(entries, func(e *Entry) bool { return e.ID == 0 }))
	}
	require.Equal(t, 1, countStored(1, 1))
	loaded := 0
	for _, table := range f.tables.all {
		table.path += ".deleted"
		if table.hasFilter() {
			loaded++
		}
	}
	require.Equal(t, 1, loaded)
	require.Greater(t, len(f.tables.all), 1, "the other tables aren't loaded")
	require.Equal(t, 100, countStored(150, 100))
}
