//go:build long

package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/testenv"
)

// twins are two stores with the same log. Only one has the index, so the other is the oracle.
type twins struct {
	plain, indexed *Store
	fs             *lockableFS
	fileIDs        uint64
	// events has all events that were ever stored, and snapshots some earlier states.
	events    []oncelog.Record
	snapshots [][]byte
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

func (w *twins) open(t *rapid.T) {
	fields := rapid.SampledFrom([][]string{
		{"customer"}, {"payload.customer"}, {"customer", "user.id", "customer.id", "source"}, {"user.id"}, nil,
	}).Draw(t, "fields")
	w.indexed = openIndexed(t, w.fs, w.fileIDs, fields...)
}

func (w *twins) publish(t *rapid.T) {
	random := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
	size := rapid.SampledFrom([]int{1, 5, 60}).Draw(t, "batch")
	entries := make([]entry, rapid.SampledFrom([]int{70, 20, 1}).Draw(t, "batches"))
	for i := range entries {
		for range 1 + random.IntN(size) {
			n := len(w.events)
			customer := fmt.Sprintf(`"c%d"`, random.IntN(100))
			if random.IntN(4) == 0 {
				customer = twinValues[random.IntN(len(twinValues))]
			}
			layout := []string{`{"customer":%s,"user":{"id":%d},"n":%d}`, `{"client":%s,"user.id":%d,"n":%d}`}[random.IntN(9)/8]
			topic := []string{"a", "b", "rare"}[random.IntN(41)/20]
			e := event(topic, fmt.Sprint(n), fmt.Sprintf(layout, customer, random.IntN(5), random.IntN(10)))
			e.Source, e.Timestamp = []string{"x", "y"}[random.IntN(2)], time.Unix(int64(n+random.IntN(50)), 0).UTC()
			entries[i].records = AppendRecord(entries[i].records, e)
			w.events = append(w.events, oncelog.Record{ID: uint64(n + 1), Event: *e})
		}
	}
	for _, s := range w.both() {
		apply(t, s, s.Applied().Index+1, entries...)
	}
}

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
		incoming, err := s.Receive(bytes.NewReader(w.snapshots[snapshot]))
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
	require.NoError(t, writeFile(w.fs, path, bytes.NewReader(content)))
}

func (w *twins) compare(t *rapid.T) {
	if w.indexed.indexer.Live() != nil && rapid.IntRange(0, 2).Draw(t, "lag") < 2 {
		updateIndex(t, w.indexed)
	}
	for range 3 {
		q := drawQuery(t, w.events)
		q.Where = rapid.SliceOfN(rapid.SampledFrom(twinConditions), 1, 2).Draw(t, "where")
		want := collect(t, w.plain, q)
		require.Equal(t, ids(want), ids(collect(t, w.indexed, q)), "%+v", q)
		if q.Order == oncelog.ByID {
			require.Equal(t, ids(want), ids(inParts(t, w.indexed, q)), "%+v in parts", q)
		}
		require.Equal(t, total(t, w.plain, q).answer, total(t, w.indexed, q).answer, "%+v", q)
	}
}

func TestTheIndexChangesNoAnswer(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	rapid.Check(t, func(t *rapid.T) {
		w := &twins{fs: &lockableFS{FS: vfs.NewMem()}, fileIDs: rapid.SampledFrom([]uint64{200, 3000}).Draw(t, "ids per file")}
		w.plain = openIndexed(t, vfs.NewMem(), 0)
		w.open(t)
		w.publish(t)
		t.Repeat(map[string]func(*rapid.T){
			"": w.compare, "publish": w.publish, "publish more": w.publish, "trim": w.trim, "erase": w.erase,
			"restore": w.restore, "damage": w.damage,
			"run": w.addRun,
			"restart": func(t *rapid.T) {
				require.NoError(t, w.indexed.Close())
				w.open(t)
			},
		})
	})
}
