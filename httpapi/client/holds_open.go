package client

import (
	"hash/maphash"
	"sync"

	"github.com/oncelog/oncelog"
)

// rememberedHolds is how many of its latest open holds a client knows at least. The limit is for holds that expire, or
// that another client settles.
const rememberedHolds = 50_000

// openHolds has the keys of a client's holds, because nothing else distinguishes a settlement from other events. A
// mistake only affects how soon an event is stored.
type openHolds struct {
	// mu guards the sets of hashes. Once newer is full, it replaces older.
	mu           sync.Mutex
	newer, older map[uint64]bool
}

var holdSeed = maphash.MakeSeed()

func (o *openHolds) add(key oncelog.Key) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.newer == nil || len(o.newer) == rememberedHolds {
		o.older, o.newer = o.newer, make(map[uint64]bool)
	}
	o.newer[maphash.Comparable(holdSeed, key)] = true
}

// remove reports whether the key had a hold.
func (o *openHolds) remove(key oncelog.Key) bool {
	hash := maphash.Comparable(holdSeed, key)
	o.mu.Lock()
	defer o.mu.Unlock()
	wasOpen := o.newer[hash] || o.older[hash]
	delete(o.newer, hash)
	delete(o.older, hash)
	return wasOpen
}
