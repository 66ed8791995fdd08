//go:build long

package store

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// BenchmarkGrowKeys adds ONCELOG_KEYS random keys to the only topic of the store in ONCELOG_GROWN_STORE, as if their
// events had been published, and retention had then removed all events. It spreads the store's own keys evenly over the
// levels. BenchmarkManyKeys in cluster/e2e/benchmarks runs it, and reads its output.
func BenchmarkGrowKeys(b *testing.B) {
	dir := os.Getenv("ONCELOG_GROWN_STORE")
	if dir == "" {
		b.Skip(`"make keys" runs it`)
	}
	keys, err := strconv.ParseUint(os.Getenv("ONCELOG_KEYS"), 10, 64)
	require.NoError(b, err)
	options, err := Options{}.withDefaults()
	require.NoError(b, err)
	s := newStore(dir, options)
	o := s.writableOptions(new(generation))
	o.EventListener, o.DisableAutomaticCompactions = nil, true
	o.EnsureDefaults()
	db, err := pebble.Open(s.generationDir(1), o)
	require.NoError(b, err)
	defer func() { require.NoError(b, db.Close()) }()
	sum, err := loadSummary(db)
	require.NoError(b, err)
	require.Len(b, sum.topics, 1)

	g := keyGrower{b: b, db: db, options: o, dir: dir, firstID: sum.applied.Unique + 1, ids: keys}
	counts := keysByLevel(keys)
	// Pebble puts an ingested table right above the tables that it overlaps, so the last level comes first.
	for i, own := range g.takeOwnKeys(len(counts)) {
		g.writeLevel(dedup.LastLevel-i, counts[i], own)
	}
	g.recordRemovedEvents(&sum)
	levels, err := db.SSTables(pebble.WithKeyRangeFilter([]byte{kindDedup}, layout.KeyAfter(kindDedup)))
	require.NoError(b, err)
	for i, count := range counts {
		tables := levels[dedup.LastLevel-i]
		require.NotEmpty(b, tables)
		fmt.Printf("L%d: %d keys in tables %d to %d\n", dedup.LastLevel-i, count, tables[0].FileNum, tables[len(tables)-1].FileNum)
	}
}

// keysByLevel fills the levels to Pebble's targets. The last level comes first.
func keysByLevel(keys uint64) []uint64 {
	const baseKeys = baseBytes / 37
	ratio := 0.9 * float64(keys) / baseKeys
	steps := math.Ceil(math.Log10(ratio))
	counts := []uint64{keys}
	for step := steps - 1; step >= 0; step-- {
		count := min(uint64(baseKeys*math.Pow(ratio, step/steps)), keys/4)
		counts = append(counts, count)
		counts[0] -= count
	}
	return counts
}

// keyGrower writes keys as sorted tables.
type keyGrower struct {
	b            *testing.B
	db           *pebble.DB
	options      *pebble.Options
	dir          string
	firstID, ids uint64

	// paths has the tables of the current level, and writer is nil between two of them.
	paths  []string
	writer *sstable.Writer
	key    [dedup.KeyLen]byte
	value  [dedup.ValueLen]byte
}

// takeOwnKeys removes the store's keys, and returns them in some sorted lists.
func (g *keyGrower) takeOwnKeys(lists int) [][]dedup.Entry {
	own := make([][]dedup.Entry, lists)
	it, err := g.db.NewIter(layout.KeysOf(kindDedup))
	require.NoError(g.b, err)
	for ok := it.First(); ok; ok = it.Next() {
		k, keyErr := dedup.ParseKey(it.Key())
		v, err := dedup.ParseValue(it.Value())
		require.NoError(g.b, errors.Join(keyErr, err))
		list := int(v.ID) % lists
		own[list] = append(own[list], dedup.Entry{Key: k, Value: v})
	}
	require.NoError(g.b, it.Close())
	require.NoError(g.b, g.db.Excise(g.b.Context(), pebble.KeyRange{Start: []byte{kindDedup}, End: layout.KeyAfter(kindDedup)}))
	return own
}

func (g *keyGrower) writeLevel(level int, count uint64, own []dedup.Entry) {
	step := math.MaxUint64 / count
	for i := range count {
		k := dedup.Key{Hi: i*step + rand.Uint64N(step), Lo: rand.Uint64()}
		for ; len(own) > 0 && own[0].Compare(k) < 0; own = own[1:] {
			g.add(level, own[0].Key, own[0].Value)
		}
		g.add(level, k, dedup.Value{ID: g.firstID + rand.Uint64N(g.ids), Payload: rand.Uint64()})
		// A table with only a few keys might overlap nothing, and end up in a lower level.
		if i%256 == 0 && count-i > 1000 && g.writer.Raw().EstimatedSize() >= tableBytes {
			g.endTable()
		}
	}
	for _, e := range own {
		g.add(level, e.Key, e.Value)
	}
	g.endTable()
	require.NoError(g.b, g.db.Ingest(g.b.Context(), g.paths))
	g.paths = nil
}

func (g *keyGrower) add(level int, k dedup.Key, v dedup.Value) {
	if g.writer == nil {
		path := filepath.Join(g.dir, fmt.Sprintf("grown-%d-%d.sst", level, len(g.paths)))
		file, err := g.options.FS.Create(path, vfs.WriteCategoryUnspecified)
		require.NoError(g.b, err)
		g.writer = sstable.NewWriter(objstorageprovider.NewFileWritable(file), g.options.MakeWriterOptions(level, g.db.TableFormat()))
		g.paths = append(g.paths, path)
	}
	k.Put(g.key[:])
	v.Put(g.value[:])
	if err := g.writer.Set(g.key[:], g.value[:]); err != nil { // require would take longer than the write
		g.b.Fatal(err)
	}
}

func (g *keyGrower) endTable() {
	require.NoError(g.b, g.writer.Close())
	g.writer = nil
}

// recordRemovedEvents appends a run with the new ids to the log, and marks all events as removed.
func (g *keyGrower) recordRemovedEvents(sum *summary) {
	applied, topic := &sum.applied, &sum.topics[0]
	set := func(key, value []byte) { require.NoError(g.b, g.db.Set(key, value, pebble.NoSync)) }
	run := layout.Run{IDs: g.ids, Blocks: 1, Before: applied.chain, After: applied.chain}
	set(layout.BlockKey(g.firstID), run.Encode())
	applied.blocks++
	if hasAnchor(applied.blocks) {
		set(layout.AnchorKey(g.firstID), applied.chain[:])
	}
	applied.add(Counters{Received: g.ids, Unique: g.ids})
	set(appliedStateKey(), applied.encode())
	topic.Count, topic.First, topic.Last = applied.Unique, 0, applied.Unique
	topic.Removed = layout.Removed{Last: topic.Last, Events: topic.Count, Bytes: topic.Bytes}
	set(topicMetaKey(0), topic.Encode())
	require.NoError(g.b, g.db.Flush())
}
