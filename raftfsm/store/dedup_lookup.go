package store

import (
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// keyFinder looks up dedup keys. It reads Pebble's tables itself: Pebble would load their filters through its
// cache, and once they no longer fit, each new event would read over 100 KB. After any error, it asks Pebble,
// which has the answer or reports the problem.
//
// Only the goroutine of the state machine uses it, and must call clear in the end.
//
// Invariant: after the first refresh, each stored key is in recent, or in one of the listed tables.
type keyFinder struct {
	store    *Store
	recent   recentKeys
	young    youngKeys
	tables   keyTables
	locality localityCache

	// The next lookup reuses these buffers. sought has the keys that aren't in recent, and soughtYoung those
	// of them that may be young. reads has the probes that no filter has ruled out.
	sought, soughtYoung []soughtKey
	probes              []probe
	reads               []tableRead
	// prefetched only keeps the compiler from dropping the reads that fill the CPU's cache.
	prefetched byte
}

type soughtKey struct {
	slot *slot
	// hash is the key's [tableHash].
	hash uint32
}

// probe is a key, and a table that may have it.
type probe struct {
	soughtKey
	table *keyTable
}

// tableRead is a probe with its result.
type tableRead struct {
	probe
	file  vfs.File
	found stored
	err   error
}

// lookupKeys is how many keys are looked up together. Their lines of the filters fit into the CPU's cache.
const lookupKeys = 2048

// lookUp fills in the slots whose keys are stored. The slots must be sorted.
func (f *keyFinder) lookUp(gen *generation, slots []slot) error {
	if err := f.refresh(gen); err != nil {
		return err
	}
	for some := range slices.Chunk(slots, lookupKeys) {
		f.searchRecent(some)
		f.reads = f.reads[:0]
		f.searchFilters(f.tables.young, f.soughtYoung)
		f.searchFilters(f.tables.old, f.sought)
		if err := f.searchTables(gen); err != nil {
			return err
		}
		f.tables.lookups += int64(len(some))
		f.store.memory.keys.addLookups(len(some))
	}
	if f.store.opts.comparesKeys() {
		return compareWithPebble(gen.db, slots)
	}
	return nil
}

// refresh lists the tables if they have changed, and drops the recent keys that are in them.
func (f *keyFinder) refresh(gen *generation) (err error) {
	s := f.store
	if isListed := gen.isListed.Swap(true); isListed {
		return nil
	}
	defer func() {
		if err != nil {
			gen.isListed.Store(false)
		}
	}()
	// The position must be read first. Otherwise, it could include a flush whose table isn't in the list, and
	// the keys of that flush would be nowhere.
	durable, _, err := s.durableMeta(gen, "")
	if err != nil {
		return err
	}
	levels, err := gen.db.SSTables(pebble.WithKeyRangeFilter([]byte{kindDedup}, after(kindDedup)))
	if err != nil {
		return readError(err)
	}
	if f.young.room <= 0 {
		if err := f.young.restart(levels, &f.recent, &s.opts); err != nil {
			return err
		}
	}
	f.tables.update(s.fs, gen.dir, levels, &f.young)
	f.fitTables()
	f.recent.dropDurable(durable.Index)
	return nil
}

// fitTables keeps the tables within their memory, and updates [Store.Memory].
func (f *keyFinder) fitTables() {
	used, wanted := f.tables.fit(f.store.opts.KeyCacheBytes)
	f.store.memory.keysUsed.Store(used)
	f.store.memory.keysWanted.Store(wanted)
}

// searchRecent fills in the slots of recent keys, and lists the others as sought.
func (f *keyFinder) searchRecent(slots []slot) {
	// In this short loop, the CPU waits for many words of the filter at the same time.
	for i := range slots {
		f.prefetched += f.young.filter.Prefetch(slots[i].key.hash())
	}
	f.sought = f.sought[:0]
	f.soughtYoung = f.soughtYoung[:0]
	for i := range slots {
		v := &slots[i]
		mayBeYoung := f.young.filter.MayHave(v.key.hash())
		if mayBeYoung {
			v.stored, _ = f.recent.find(v.key)
		}
		if v.id != 0 {
			continue
		}
		k := soughtKey{v, tableHash(v.key)}
		f.sought = append(f.sought, k)
		if mayBeYoung {
			f.soughtYoung = append(f.soughtYoung, k)
		}
	}
}

// searchFilters adds a read for each table of some runs that may have one of the keys.
func (f *keyFinder) searchFilters(runs []tableRun, keys []soughtKey) {
	for _, run := range runs {
		f.probes = run.appendProbes(f.probes[:0], keys)
		f.loadTables()
		// In a large store, nearly every line has to come from main memory. Here, these waits overlap.
		for _, p := range f.probes {
			if p.table.hasFilter() {
				f.prefetched += p.table.filter.line(p.hash)[0]
			}
		}
		for _, p := range f.probes {
			if !p.table.hasFilter() || p.table.filter.mayHave(p.hash) {
				f.reads = append(f.reads, tableRead{probe: p})
			}
		}
	}
}

// loadTables loads the tables of the probes. After a start, the first few thousand events of a topic load nearly
// all of its tables.
func (f *keyFinder) loadTables() {
	if anyWasIdle := f.tables.use(f.probes); anyWasIdle {
		f.fitTables()
	}
	var tables []*keyTable
	for i, p := range f.probes {
		// The probes are sorted, so those of one table are adjacent.
		if p.table.needsLoading() && (i == 0 || p.table != f.probes[i-1].table) {
			tables = append(tables, p.table)
		}
	}
	if len(tables) == 0 {
		return
	}
	var loads overlapper
	loads.run(len(tables), func(i int) { tables[i].err = tables[i].load(f.store.fs) })
	f.fitTables() // their sizes were only estimates
}

// searchTables does the reads, and fills in the slots of the keys that they find. It works in rounds, because
// what one round adds to the locality cache can save the reads of the next.
func (f *keyFinder) searchTables(gen *generation) (err error) {
	fallback := durableKeys{gen: gen}
	defer func() { err = fallback.close(err) }()
	var reads overlapper
	for round := range slices.Chunk(f.reads, overlappingReads) {
		round = f.searchLocality(round)
		gen.files.use(func() { readTogether(round, gen.files, &reads) })
		for _, r := range round {
			if err := f.useResult(r, &fallback); err != nil {
				return err
			}
		}
	}
	return nil
}

// readTogether sets the results of some reads. It first announces all of them, so the disk works on them at the same
// time. That takes a fraction of the CPU time of a thread for each.
func readTogether(reads []tableRead, files *keyFiles, o *overlapper) {
	for i := range reads {
		r := &reads[i]
		if r.table.memory == nil {
			r.err = errNotLoaded
			continue
		}
		r.file, r.err = files.get(r.table.path)
		if r.err == nil && len(reads) > 1 {
			r.table.prefetch(r.file, r.slot.key)
		}
	}
	// Not every system or file system acts on the announcement.
	o.run(len(reads), func(i int) {
		if r := &reads[i]; r.err == nil {
			r.found, r.err = r.table.find(r.file, r.slot.key)
		}
	})
}

// useResult fills in the slot of a read. If the read has failed, it asks Pebble.
func (f *keyFinder) useResult(r tableRead, fallback *durableKeys) error {
	if r.slot.isDecided() {
		return nil
	}
	if r.err != nil {
		r.found, r.err = fallback.find(r.slot.key)
		r.slot.askedPebble = true
	}
	if r.err != nil {
		return r.err
	}
	if r.found.id != 0 {
		r.slot.stored = r.found
		return f.readNeighbors(fallback.gen, r.slot)
	}
	if r.table.allowed != indexAndFilter {
		f.store.memory.keys.addRead()
	}
	return nil
}

// searchLocality fills in the slots that the locality cache knows, and returns the reads that are still needed.
func (f *keyFinder) searchLocality(reads []tableRead) []tableRead {
	needed := reads[:0]
	for _, r := range reads {
		if !r.slot.isDecided() {
			r.slot.stored, _ = f.locality.find(r.slot.key)
		}
		if !r.slot.isDecided() {
			needed = append(needed, r)
		}
	}
	return needed
}

// readNeighbors caches the block of an old duplicate, if its neighbors are likely to be repeated next.
func (f *keyFinder) readNeighbors(gen *generation, v *slot) error {
	// A refused event has no block. A cached key means that this round has already read the block.
	if v.isRefused() || f.locality.has(v.key) {
		return nil
	}
	if isWorthIt := f.locality.shouldRead(v.id); !isWorthIt {
		return nil
	}
	err := gen.visitBlock(v.id, func(b block) { f.locality.add(b, f.store.topicIDs) })
	if errors.Is(err, errRemoved) {
		return nil // the event was removed, but its dedup key is kept
	}
	return err
}

// add adds a key that the commit at a log index has stored. Lookups skip the memtables, so without this, a
// retry would be stored again.
func (f *keyFinder) add(k dedupKey, v stored, index uint64) {
	f.recent.add(k, v, index)
	f.young.add(k)
}

// clear forgets everything, and frees the memory. The next lookup must be in another generation.
func (f *keyFinder) clear() {
	f.recent.clear()
	f.young.filter.Free()
	for _, t := range f.tables.all {
		t.unload()
	}
	*f = keyFinder{store: f.store}
	f.fitTables()
}
