package dedup

const (
	// localityKeys is the maximum number of cached events, at about 80 bytes each.
	localityKeys = 1 << 15
	// localityMarks is how many neighborhoods are counted at the same time. A neighborhood is a
	// range of localitySpan ids.
	localityMarks = 1 << 6
	localitySpan  = 1 << 6
	// localityLookUps is how many lookups must lead to a neighborhood before its block is read.
	// With two, random lookups would read too many blocks while the store is small.
	localityLookUps = 3
	// localityCredit is how many misses one hit makes up for.
	localityCredit = 1 << 4
)

// localityCache speeds up the duplicate check when old events are published again. A publisher
// usually repeats old events in the order in which they were stored. So after a few lookups have
// led to ids close together, the cache reads the block with these ids. That answers the next
// hundreds of lookups, each of which would otherwise read a block of a table.
//
// Zhu, Li and Patterson, "Avoiding the Disk Bottleneck in the Data Domain Deduplication File
// System" (FAST 2008), call this locality preserved caching.
//
// Stored events never change, so an entry stays valid as long as the database exists, and may be
// dropped at any time.
type localityCache struct {
	// young receives the events that are read. When it's full, old is dropped and young becomes
	// old.
	young, old map[Key]Value
	// marks counts the lookups in the tables by neighborhood. A neighborhood's index is its number
	// modulo localityMarks.
	marks [localityMarks]localityMark
	// credit is how many more misses are allowed. When it reaches zero, the cache is emptied, so
	// that it doesn't slow down events in random order.
	credit int
}

type localityMark struct {
	// neighbourhood is the neighborhood's number. The first one is 1.
	neighbourhood uint64
	// lookUps is how many lookups led to this neighborhood.
	lookUps int
}

func (r *localityCache) find(k Key) (Value, bool) {
	if r.credit == 0 {
		return Value{}, false
	}
	v, ok := r.young[k]
	if !ok {
		v, ok = r.old[k]
	}
	if ok {
		r.credit = min(r.credit+localityCredit, localityKeys)
		return v, true
	}
	r.credit--
	if r.credit == 0 {
		r.young, r.old = nil, nil
	}
	return v, false
}

// has reports whether a key was added lately. Unlike find, it doesn't count as a hit or a miss.
func (r *localityCache) has(k Key) bool {
	_, ok := r.young[k]
	return ok
}

// shouldRead records that a lookup in the tables found id. It reports whether enough lookups led to
// nearby ids to make it worth reading the block.
func (r *localityCache) shouldRead(id uint64) bool {
	// The numbers start at 1, because 0 stands for an unused mark.
	n := id/localitySpan + 1
	mark := &r.marks[n%localityMarks]
	if mark.neighbourhood != n {
		*mark = localityMark{neighbourhood: n}
	}
	mark.lookUps++
	if mark.lookUps < localityLookUps {
		return false
	}
	*mark = localityMark{}
	return true
}

// add caches the events of a block.
func (r *localityCache) add(block []Entry) {
	if len(r.young)+len(block) > localityKeys/2 {
		r.young, r.old = r.old, r.young
		clear(r.young)
	}
	if r.young == nil {
		r.young = make(map[Key]Value)
	}
	for _, e := range block {
		r.young[e.Key] = e.Value
	}
	// Without credit, find wouldn't even look at the new entries.
	r.credit = min(r.credit+len(block), localityKeys)
}
