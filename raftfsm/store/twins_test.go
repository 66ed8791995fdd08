package store

import (
	"bytes"
	"os"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
)

// twins are two stores with the same log. Only one has the index, so the other is the oracle.
type twins struct {
	plain, indexed *Store
	fs             *lockableFS
	dir            string
	fileIDs        uint64
	// events has all events that were ever stored, and snapshots some earlier states.
	events    []oncelog.Record
	snapshots [][]byte
}

// newTwins returns twins whose indexed store isn't open yet. Some are on a real disk, where the files are mapped.
func newTwins(t *rapid.T, fileIDs ...uint64) twins {
	w := twins{
		plain: openIndexed(t, vfs.NewMem(), 0), fs: &lockableFS{FS: vfs.NewMem()}, dir: "store",
		fileIDs: rapid.SampledFrom(fileIDs).Draw(t, "ids per file"),
	}
	if rapid.IntRange(0, 3).Draw(t, "disk") < 3 {
		return w
	}
	dir, err := os.MkdirTemp("", "twins")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	w.fs.FS, w.dir = vfs.Default, dir
	return w
}

// catchUp builds the files, the tails, both or neither.
func (w *twins) catchUp(t *rapid.T) {
	if w.indexed.indexer.Live() == nil {
		return
	}
	if rapid.IntRange(0, 3).Draw(t, "lag") < 3 {
		updateIndex(t, w.indexed)
	}
	if rapid.Bool().Draw(t, "tails") {
		updateTails(t, w.indexed)
	}
}

// lockableFS deletes no file of the index while mu is locked.
type lockableFS struct {
	vfs.FS
	mu sync.Mutex
}

func (fs *lockableFS) RemoveAll(name string) error {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return fs.FS.RemoveAll(name)
}

var (
	twinValues = []string{
		`1042`, `1042.0`, `1.042e3`, `"1042"`, `"1042.0"`, `"acme"`, `"\u0061cme"`, `"ACME"`, `""`, `null`, `true`,
		`-0`, `1e99`, `["acme"]`, `{"id":7}`,
	}
	twinConditions = []string{
		`customer=1042`, `customer=1042.0`, `customer="1042.0"`, `payload.customer=acme`, `/payload/customer==ACME`,
		`customer=`, `customer=null`, `customer=true`, `customer=0`, `customer=1e99`, `customer={"id":7}`,
		`customer.id=7`, `customer[]=acme`, `customer=c1`, `customer=c2`, `customer=nobody`, `customer!=acme`,
		`customer>1000`, `!customer`, `user.id=1`, `user.id=2`, `n<5`, `source=x`,
	}
)

func (w *twins) both() []*Store { return []*Store{w.plain, w.indexed} }

func (w *twins) trim(t *rapid.T) {
	topics := rapid.SampledFrom([][]string{{"a"}, {"a", "b"}, {"a", "b", "rare"}}).Draw(t, "topics")
	keep := make(map[string]Keep)
	for _, topic := range topics {
		keep[topic] = Keep{From: rapid.Uint64Range(1, w.plain.LastID()+1).Draw(t, "from")}
	}
	trims, err := w.plain.PlanTrims(t.Context(), 10, func(topic string) Keep { return keep[topic] })
	require.NoError(t, err)
	for _, s := range w.both() {
		apply(t, s, s.Applied().Index+1, entry{trims: trims})
	}
}

// addRun stores and removes the events of another topic. Only the store with the index replaces them with a run.
func (w *twins) addRun(t *rapid.T) {
	allowRuns(w.indexed)
	blocks := rapid.IntRange(1, 600).Draw(t, "blocks")
	for _, s := range w.both() {
		addBlocks(t, s, "logs", blocks)
		removeTopic(t, s, "logs")
	}
}

func (w *twins) erase(t *rapid.T) {
	ids := rapid.SliceOfN(rapid.Uint64Range(1, w.plain.LastID()), 1, 20).Draw(t, "ids")
	expired := rapid.Bool().Draw(t, "expired")
	erase(t, w.plain, expired, ids...)
	index := erase(t, w.indexed, expired, ids...)
	if rapid.Bool().Draw(t, "wait for the purge") {
		awaitPurged(t, w.indexed, index)
		requireOnlyLiveEntries(t, w.indexed)
	}
}

// restore takes both stores to the current state or to an earlier one. The log then continues differently.
func (w *twins) restore(t *rapid.T) {
	w.snapshots = append(w.snapshots, streamOf(t, w.plain))
	snapshot := rapid.IntRange(0, len(w.snapshots)-1).Draw(t, "snapshot")
	for _, s := range w.both() {
		incoming, err := s.Receive(t.Context(), bytes.NewReader(w.snapshots[snapshot]))
		require.NoError(t, err)
		require.NoError(t, s.Swap(incoming))
	}
}

func (w *twins) damage(t *rapid.T) {
	paths := indexPaths(w.indexed)
	if len(paths) == 0 {
		t.Skip("no files")
	}
	// A purge may be deleting files, and this must not bring one back.
	w.fs.mu.Lock()
	defer w.fs.mu.Unlock()
	path, other := rapid.SampledFrom(paths).Draw(t, "file"), rapid.SampledFrom(paths).Draw(t, "other")
	content := contentOf(w.fs, path)
	if len(content) == 0 {
		return
	}
	at := rapid.IntRange(0, len(content)-1).Draw(t, "at")
	switch rapid.SampledFrom([]string{"zeros", "cut", "flip", "other", "gone"}).Draw(t, "damage") {
	case "zeros":
		clear(content[at:])
	case "cut":
		content = content[:at]
	case "flip":
		for i := at; i < len(content); i += 7 {
			content[i] ^= 1
		}
	case "other":
		copy(content[at:], slices.Concat(contentOf(w.fs, other), content)[at:])
	case "gone":
		require.NoError(t, w.fs.Remove(path))
		return
	}
	if w.fs.FS == vfs.Default {
		require.NoError(t, os.WriteFile(path, content, 0o600)) // in place, so that a mapping sees the damage
		return
	}
	require.NoError(t, writeFile(w.fs, path, bytes.NewReader(content)))
}
