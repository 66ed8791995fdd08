package node

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/raftlog"
)

// damage is one way to damage one file of a data directory.
type damage struct {
	// file is a pattern for the file's path in the directory. The last match is damaged.
	file, how string
	// do damages the file at path. older is the same path in an earlier copy of the directory.
	do func(t *testing.T, path, older string)
}

func (d damage) String() string { return filepath.Base(d.file) + " " + d.how }

func (d damage) apply(t *testing.T, dir, older string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, d.file))
	require.NoError(t, err)
	require.NotEmpty(t, paths)
	name, err := filepath.Rel(dir, paths[len(paths)-1])
	require.NoError(t, err)
	d.do(t, filepath.Join(dir, name), filepath.Join(older, name))
}

// allDamages returns the damages of every kind of file.
func allDamages() (all []damage) {
	const table, manifest, options = "store/gen-*/*.sst", "store/gen-*/MANIFEST-*", "store/gen-*/OPTIONS-*"
	changing := []string{
		raftlog.File, raftlog.JournalFile, committedFile, datadir.IdentityFile, "lock", "store/CURRENT", manifest,
	}
	for _, file := range slices.Concat(changing, []string{table, options}) {
		all = append(all,
			damage{file, "emptied", edit(func([]byte) []byte { return nil })},
			damage{file, "cut in half", edit(func(b []byte) []byte { return b[:len(bytes.TrimRight(b, "\x00"))/2] })},
			damage{file, "deleted", remove},
			damage{file, "first byte", flip(func([]byte) int { return 0 })},
			damage{file, "middle byte", flip(func(b []byte) int { return len(b) / 2 })},
			damage{file, "last byte", flip(func(b []byte) int { return len(b) - 1 })},
		)
	}
	for _, file := range append(changing, "store") {
		all = append(all, damage{file, "older", putOlder})
	}
	for _, file := range []string{
		"store", "store/LOCK", "store/gen-*", "store/gen-*/LOCK",
		"store/gen-*/marker.manifest.*", "store/gen-*/marker.format-version.*",
	} {
		all = append(all, damage{file, "deleted", remove})
	}
	for _, field := range []string{"version", "node_id", "name", "cluster_id", "run", "member_at"} {
		key := `"` + field + `": `
		all = append(all,
			damage{datadir.IdentityFile, "key " + field, flip(func(b []byte) int { return find(b, key) + 1 })},
			damage{datadir.IdentityFile, "value of " + field, flip(func(b []byte) int {
				at := find(b, key) + len(key)
				return at + bytes.IndexAny(b[at:], "0123456789") // the next digit, so that the file remains JSON
			})},
		)
	}
	all = append(all,
		damage{raftlog.JournalFile, "newest record", invert(func(b []byte) int { return find(b, overspent.EventID) })},
		damage{raftlog.File, "newest meta page", invert(func(b []byte) int { return boltFile(b).meta() + boltTxAt })},
		damage{table, "properties", flip(func(b []byte) int { return find(b, "rocksdb.") })},
		damage{table, "footer", flip(func(b []byte) int { return len(b) - 50 })},
	)
	// A start doesn't read every table, so some of this damage only shows while the node runs.
	for i, name := range []string{"first", "second", "third", "fourth"} {
		all = append(all, damage{table, name + " table", func(t *testing.T, path, _ string) {
			t.Helper()
			tables, err := filepath.Glob(filepath.Join(filepath.Dir(path), "*.sst"))
			require.NoError(t, err)
			flip(func([]byte) int { return 20 })(t, tables[i], "")
		}})
	}
	return append(all, logDamages()...)
}

// logDamages flips a bit in each structure of raft.db.
func logDamages() (all []damage) {
	inRoot := func(text string, offset int) func(boltFile) int {
		return func(f boltFile) int { return f.root() + find(f[f.root():], text) + offset }
	}
	number := func(key string) func(boltFile) int { return inRoot(key, len(key)+7) }
	for _, s := range []struct {
		name string
		at   func(boltFile) int
	}{
		{"bit of the newest meta page", func(f boltFile) int { return f.meta() + boltTxAt }},
		{"older meta page", func(f boltFile) int { return f.olderMeta() + boltTxAt }},
		{"number of buckets", func(f boltFile) int { return f.root() + boltCountAt }},
		{"name of the entries' bucket", inRoot("logs", 3)},
		{"root of the entries' bucket", inRoot("logs", 4)},
		{"name of the keys' bucket", inRoot("conf", 3)},
		{"key of the term", inRoot("CurrentTerm", 10)},
		{"term", number("CurrentTerm")},
		{"key of the vote", inRoot("LastVoteTerm", 11)},
		{"vote", number("LastVoteTerm")},
		{"candidate", number("LastVoteCand")},
		{"format", number("oncelog-format")},
		{"owner", number("oncelog-node")},
		{"size of the branch", func(f boltFile) int { return f.branch() + boltCountAt }},
		{"child of the branch", func(f boltFile) int { return f.lastElement(f.branch()) + 8 }},
		{"id of the last leaf", boltFile.leaf},
		{"kind of the last leaf", func(f boltFile) int { return f.leaf() + 8 }},
		{"size of the last leaf", func(f boltFile) int { return f.leaf() + boltCountAt }},
		{"overflow of the last leaf", func(f boltFile) int { return f.leaf() + 12 }},
		{"length of the last entry", func(f boltFile) int { return f.lastElement(f.leaf()) + 12 }},
		{"index of the last entry", func(f boltFile) int { return f.lastKey() + 6 }},
		{"data of the last entry", func(f boltFile) int { return f.lastKey() + 80 }},
	} {
		all = append(all, damage{raftlog.File, s.name, flip(func(b []byte) int { return s.at(b) })})
	}
	return all
}

// boltFile finds the structures of a bbolt file. Its methods return offsets.
type boltFile []byte

// Offsets in a page.
const boltCountAt, boltRootAt, boltTxAt = 10, 32, 64

func (f boltFile) number(at int) int { return int(binary.NativeEndian.Uint64(f[at:])) }

// meta returns the newest meta page.
func (f boltFile) meta() int {
	if second := os.Getpagesize(); f.number(second+boltTxAt) > f.number(boltTxAt) {
		return second
	}
	return 0
}

func (f boltFile) olderMeta() int { return os.Getpagesize() - f.meta() }

// root returns the page with the two buckets. The bucket of keys is small enough to be in it.
func (f boltFile) root() int { return f.number(f.meta()+boltRootAt) * os.Getpagesize() }

// branch returns the page above the leaves with the entries.
func (f boltFile) branch() int {
	return f.number(f.root()+find(f[f.root():], "logs")+len("logs")) * os.Getpagesize()
}

// leaf returns the page with the last entry.
func (f boltFile) leaf() int { return f.number(f.lastElement(f.branch())+8) * os.Getpagesize() }

func (f boltFile) lastElement(page int) int {
	return page + 16*int(binary.NativeEndian.Uint16(f[page+boltCountAt:]))
}

func (f boltFile) lastKey() int {
	element := f.lastElement(f.leaf())
	return element + int(binary.NativeEndian.Uint32(f[element+4:]))
}

// find returns the offset of a text that must be there.
func find(b []byte, text string) int {
	at := bytes.Index(b, []byte(text))
	if at < 0 {
		panic("the file doesn't contain " + text)
	}
	return at
}

// flip flips the lowest bit that is set in a byte, or else its lowest bit. Numbers then get smaller,
// which is harder to notice.
func flip(at func([]byte) int) func(*testing.T, string, string) {
	return edit(func(b []byte) []byte {
		i := at(b)
		b[i] ^= max(b[i]&-b[i], 1)
		return b
	})
}

// invert flips all bits of a byte. Unlike a single bit, no checksum can correct that.
func invert(at func([]byte) int) func(*testing.T, string, string) {
	return edit(func(b []byte) []byte {
		b[at(b)] ^= 0xff
		return b
	})
}

func edit(change func([]byte) []byte) func(*testing.T, string, string) {
	return func(t *testing.T, path, _ string) {
		t.Helper()
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(path, change(data), 0o600))
	}
}

func remove(t *testing.T, path, _ string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(path))
}

func putOlder(t *testing.T, path, older string) {
	t.Helper()
	copied := filepath.Join(t.TempDir(), "older")
	require.NoError(t, os.CopyFS(copied, os.DirFS(filepath.Dir(older))))
	require.NoError(t, os.RemoveAll(path))
	require.NoError(t, os.Rename(filepath.Join(copied, filepath.Base(older)), path))
}
