package dedup

import (
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// Source is the database in which a [Finder] looks.
type Source interface {
	// Pebble returns the database, its directory and its file system.
	Pebble() (db *pebble.DB, dir string, files *Files)
	// DurableIndex returns the log index up to which all keys are in the tables.
	DurableIndex() (uint64, error)
	// AppendBlock appends the entries of the events that are stored in the same block as an id, if that block still
	// exists.
	AppendBlock(dst []Entry, id uint64) ([]Entry, error)
}

// Entry is a key, and what is stored under it.
type Entry struct {
	Key
	Value
	// askedPebble means that Pebble has searched all tables for the key.
	askedPebble bool
}

// isDecided reports whether a lookup can skip the remaining tables.
func (e *Entry) isDecided() bool { return e.ID != 0 || e.askedPebble }

// Finder looks up keys. Only one goroutine at a time may use it, and must call Clear in the end.
//
// Invariant: after the first refresh, each stored key is in recent, or in one of the listed tables.
type Finder struct {
	config   Config
	recent   recentKeys
	young    youngKeys
	tables   keyTables
	locality localityCache

	// The next lookup reuses these buffers. sought has the keys that aren't in recent, and soughtYoung those
	// of them that may be young. reads has the probes that no filter has ruled out.
	sought, soughtYoung []soughtKey
	probes              []probe
	reads               []tableRead
	neighbors           []Entry
	// doneReads counts the reads of searchTables, of which more memory would have saved extraReads.
	doneReads, extraReads int
	// prefetched only keeps the compiler from dropping the reads that fill the CPU's cache.
	prefetched byte
}

type soughtKey struct {
	entry *Entry
	// hash is the key's [tableHash].
	hash uint32
}

// probe is a key, and a table that may have it.
type probe struct {
	soughtKey
	table *keyTable
}

// lookupKeys is how many keys are looked up together. Their lines of the filters fit into the CPU's cache.
const lookupKeys = 2048

// NewFinder returns a finder that knows no keys yet.
func NewFinder(c Config) Finder {
	return Finder{config: c, tables: keyTables{idleLookups: c.Sizes.IdleLookups}}
}

// LookUp fills in the values of the entries whose keys are stored. The entries must be sorted, and have no values.
func (f *Finder) LookUp(source Source, entries []*Entry) error {
	if err := f.refresh(source); err != nil {
		return err
	}
	for some := range slices.Chunk(entries, lookupKeys) {
		f.searchRecent(some)
		f.reads = f.reads[:0]
		f.searchFilters(f.tables.young, f.soughtYoung)
		f.searchFilters(f.tables.old, f.sought)
		extraTime, err := f.timeTables(source)
		if err != nil {
			return err
		}
		f.tables.lookups += int64(len(some))
		f.config.OnLookups(len(some), f.extraReads, extraTime)
	}
	return nil
}

// refresh lists the tables if they have changed, and drops the recent keys that are in them.
func (f *Finder) refresh(source Source) (err error) {
	db, dir, files := source.Pebble()
	if isListed := files.isListed.Swap(true); isListed {
		return nil
	}
	defer func() {
		if err != nil {
			files.isListed.Store(false)
		}
	}()
	// The position must be read first. Otherwise, it could include a flush whose table isn't in the list, and
	// the keys of that flush would be nowhere.
	durable, err := source.DurableIndex()
	if err != nil {
		return err
	}
	levels, err := db.SSTables(pebble.WithKeyRangeFilter([]byte{Kind}, []byte{Kind + 1}))
	if err != nil {
		return err
	}
	if f.young.keysLeft <= 0 {
		if err := f.young.restart(levels, &f.recent, f.config.Sizes); err != nil {
			return err
		}
	}
	f.tables.update(f.config.FS, dir, levels, &f.young)
	f.fitTables()
	f.recent.dropDurable(durable)
	return nil
}

// fitTables keeps the tables within their memory, and reports how much they use.
func (f *Finder) fitTables() {
	f.config.OnMemory(f.tables.fit(f.config.CacheBytes))
}

// searchRecent fills in the entries of recent keys, and lists the others as sought.
func (f *Finder) searchRecent(entries []*Entry) {
	// In this short loop, the CPU waits for many words of the filter at the same time.
	for _, e := range entries {
		f.prefetched += f.young.filter.Prefetch(e.Key.Hash())
	}
	f.sought = f.sought[:0]
	f.soughtYoung = f.soughtYoung[:0]
	for _, e := range entries {
		mayBeYoung := f.young.filter.MayHave(e.Key.Hash())
		if mayBeYoung {
			e.Value, _ = f.recent.find(e.Key)
		}
		if e.ID != 0 {
			continue
		}
		k := soughtKey{e, tableHash(e.Key)}
		f.sought = append(f.sought, k)
		if mayBeYoung {
			f.soughtYoung = append(f.soughtYoung, k)
		}
	}
}

// searchFilters adds a read for each table of some runs that may have one of the keys.
func (f *Finder) searchFilters(runs []tableRun, keys []soughtKey) {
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
func (f *Finder) loadTables() {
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
	loads.run(len(tables), func(i int) { tables[i].err = tables[i].load(f.config.FS) })
	f.fitTables() // their sizes were only estimates
}

// timeTables calls searchTables, and returns the extra reads' share of its time. Reads overlap, so the sum of their
// own times would say little.
//
//nolint:forbidigo // only a warning and a metric depend on the clock
func (f *Finder) timeTables(source Source) (time.Duration, error) {
	f.doneReads, f.extraReads = 0, 0
	if len(f.reads) == 0 {
		return 0, nil
	}
	began := time.Now()
	if err := f.searchTables(source); err != nil || f.extraReads == 0 {
		return 0, err
	}
	return time.Since(began) * time.Duration(f.extraReads) / time.Duration(f.doneReads), nil
}

// searchTables does the reads, and fills in the entries of the keys that they find. It works in rounds, because
// what one round adds to the locality cache can save the reads of the next.
func (f *Finder) searchTables(source Source) (err error) {
	db, _, files := source.Pebble()
	fallback := durableKeys{db: db}
	defer func() { err = fallback.close(err) }()
	var reads overlapper
	left := f.reads
	for round := range slices.Chunk(f.reads, OverlappingReads) {
		// While the locality cache is in use, it may save most reads of the next round.
		if len(left) > len(round) && f.locality.credit == 0 {
			announceEarly(left[:min(len(left), 2*OverlappingReads)], files)
		}
		left = left[len(round):]
		round = f.searchLocality(round)
		f.doneReads += len(round)
		files.use(func() { readTogether(round, files, &reads) })
		for _, r := range round {
			if err := f.useResult(source, r, &fallback); err != nil {
				return err
			}
		}
	}
	return nil
}

// useResult fills in the entry of a read. If the read has failed, it asks Pebble.
func (f *Finder) useResult(source Source, r tableRead, fallback *durableKeys) error {
	if r.entry.isDecided() {
		return nil
	}
	if r.err != nil {
		r.found, r.err = fallback.find(r.entry.Key)
		r.entry.askedPebble = true
	}
	if r.err != nil {
		return r.err
	}
	if r.found.ID != 0 {
		r.entry.Value = r.found
		return f.readNeighbors(source, r.entry)
	}
	if r.table.allowed != indexAndFilter {
		f.extraReads++
	}
	return nil
}

// searchLocality fills in the entries that the locality cache knows, and returns the reads that are still needed.
func (f *Finder) searchLocality(reads []tableRead) []tableRead {
	needed := reads[:0]
	for _, r := range reads {
		if !r.entry.isDecided() {
			r.entry.Value, _ = f.locality.find(r.entry.Key)
		}
		if !r.entry.isDecided() {
			needed = append(needed, r)
		}
	}
	return needed
}

// readNeighbors caches the block of an old duplicate, if its neighbors are likely to be repeated next.
func (f *Finder) readNeighbors(source Source, e *Entry) (err error) {
	// A refused event has no block. A cached key means that this round has already read the block.
	if e.IsRefused() || f.locality.has(e.Key) {
		return nil
	}
	if isWorthIt := f.locality.shouldRead(e.ID); !isWorthIt {
		return nil
	}
	f.neighbors, err = source.AppendBlock(f.neighbors[:0], e.ID)
	if len(f.neighbors) > 0 {
		f.locality.add(f.neighbors)
	}
	return err
}

// Reserve makes room for some calls of Add. It comes before the commit, because it can fail.
func (f *Finder) Reserve(keys int) error { return f.recent.reserve(keys, f.config.Sizes.SegmentKeys) }

// Add adds a key that the commit at a log index has stored. Lookups skip the memtables, so without this, a
// retry would be stored again.
func (f *Finder) Add(k Key, v Value, index uint64) {
	f.recent.add(k, v, index)
	f.young.add(k)
}

// Clear forgets everything, and frees the memory. The next lookup must be in another database.
func (f *Finder) Clear() {
	f.recent.clear()
	f.young.filter.Free()
	for _, t := range f.tables.all {
		t.unload()
	}
	*f = NewFinder(f.config)
	f.fitTables()
}
