package dedup

import (
	"math"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// keyTables lists the tables with dedup keys, and divides the memory among them. The list may be out of date:
// a key that is looked up has never changed, so a table that a compaction has replaced still gives right answers for
// as long as it can be read.
type keyTables struct {
	// all is sorted from the first level to the last.
	all      []*keyTable
	byNumber map[pebble.TableNum]*keyTable
	// young has the tables that [youngKeys] covers, and old the others.
	young, old []tableRun
	// lookups counts the keys that were looked up. idleLookups is [Sizes.IdleLookups].
	lookups, idleLookups int64
}

func (l *keyTables) isIdle(t *keyTable) bool { return l.lookups >= t.idleAt }

// use marks the tables of some probes as needed, and reports whether any of them was idle.
func (l *keyTables) use(probes []probe) (anyWasIdle bool) {
	for _, p := range probes {
		anyWasIdle = anyWasIdle || l.isIdle(p.table)
		p.table.idleAt = l.lookups + l.idleLookups
	}
	return anyWasIdle
}

// tableRun is a sorted list of tables that don't overlap, so only one of them can have a key.
type tableRun []boundedTable

type boundedTable struct {
	first, last Key
	table       *keyTable
}

// update replaces the list with Pebble's. Tables that are in both keep what they have loaded.
func (l *keyTables) update(fs vfs.FS, dir string, levels [][]pebble.SSTableInfo, young *youngKeys) {
	gone := l.byNumber
	*l = keyTables{byNumber: make(map[pebble.TableNum]*keyTable, len(gone)), lookups: l.lookups, idleLookups: l.idleLookups}
	for level, tables := range levels {
		var youngRuns, oldRuns []tableRun
		for i := range tables {
			info := &tables[i]
			t := gone[info.FileNum]
			delete(gone, info.FileNum)
			if t == nil {
				t = newKeyTable(fs.PathJoin(dir, info.BackingSSTNum.String()+".sst"), level, info.Size)
			}
			t.err = nil // the cause may have passed
			l.all = append(l.all, t)
			l.byNumber[info.FileNum] = t
			bounded := boundedTable{boundOf(info.Smallest.UserKey), boundOf(info.Largest.UserKey), t}
			if young.covers(&info.TableInfo) {
				youngRuns = addToRuns(youngRuns, bounded)
			} else {
				oldRuns = addToRuns(oldRuns, bounded)
			}
		}
		l.young = append(l.young, youngRuns...)
		l.old = append(l.old, oldRuns...)
	}
	for _, t := range gone {
		t.unload()
	}
}

// newKeyTable estimates a table's memory from the size of its file.
func newKeyTable(path string, level int, size uint64) *keyTable {
	const bytesPerKey = 36
	blocks := int64(size)/TableBlockBytes + 1
	return &keyTable{
		path:        path,
		filterBytes: int64(size) / bytesPerKey * int64(FilterBits(level)) / 8,
		indexBytes:  blocks*bytesPerBlock + (blocks/groupBlocks+1)*bytesPerGroup,
	}
}

// boundOf rounds the bound of a table or a block, which can be any key, to a dedup key. None of their dedup keys is
// outside of the rounded bounds.
func boundOf(key []byte) Key {
	if len(key) == 0 || key[0] < Kind {
		return Key{}
	}
	if key[0] > Kind {
		return Key{math.MaxUint32, math.MaxUint64, math.MaxUint64}
	}
	var padded [KeyLen]byte
	copy(padded[:], key)
	k, _ := ParseKey(padded[:]) // its kind and its length are right
	return k
}

// addToRuns puts a table into the first run that it doesn't overlap.
func addToRuns(runs []tableRun, t boundedTable) []tableRun {
	for i, run := range runs {
		if at := run.search(t.first); at == len(run) || t.last.Compare(run[at].first) < 0 {
			runs[i] = slices.Insert(run, at, t)
			return runs
		}
	}
	return append(runs, tableRun{t})
}

// search returns the index of the first table that doesn't end before a key.
func (r tableRun) search(k Key) int {
	return sort.Search(len(r), func(i int) bool { return r[i].last.Compare(k) >= 0 })
}

// appendProbes appends a probe for each of some sorted keys that is within the bounds of a table.
func (r tableRun) appendProbes(probes []probe, keys []soughtKey) []probe {
	for _, k := range keys {
		key := k.entry.Key
		if r[0].last.Compare(key) < 0 {
			r = r[r.search(key):]
		}
		if len(r) == 0 {
			break
		}
		if r[0].first.Compare(key) <= 0 {
			probes = append(probes, probe{k, r[0].table})
		}
	}
	return probes
}

// fit divides some memory among the tables. It returns how much they use now, and how much they would need to
// load everything.
//
// Indexes come first, because they are small, and limit a lookup to one block per table. The filters of the
// last level come last: they take the most memory, and like those of any other level, they save one read.
func (l *keyTables) fit(limit int64) (used, wanted int64) {
	var allIndexes int64
	for _, t := range l.all {
		wanted += t.indexBytes + t.filterBytes
		if !l.isIdle(t) {
			allIndexes += t.indexBytes
		}
	}
	var indexes, filters int64
	for _, t := range l.all {
		if l.isIdle(t) {
			t.allow(noParts)
			continue
		}
		indexes += t.indexBytes
		filters += t.filterBytes
		switch {
		case allIndexes+filters <= limit:
			t.allow(indexAndFilter)
		case indexes <= limit:
			t.allow(onlyIndex)
		default:
			t.allow(noParts)
		}
		used += t.usedBytes()
	}
	return used, wanted
}

// LastLevel is Pebble's largest level.
const LastLevel = 6

// FilterBits returns the bits per key in a level's filters. 10 bits let one in a hundred absent keys pass. A
// lookup asks several tables above the last level, and they have few of the keys, so more bits are cheap there.
func FilterBits(level int) int {
	if level == LastLevel {
		return 10
	}
	return 14
}

// TableBlockBytes is the size of a table's blocks, and therefore of the read that finds a duplicate. A block of
// events is larger, and gets its own table block.
const TableBlockBytes = 4 << 10
