package dedup

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/offheap"
)

// youngKeys is a filter of the keys that were stored last. Each flush leaves a table that spans all keys, and
// there can be dozens of those. One miss in this filter rules out all of them, and [recentKeys] too. A miss
// says nothing about older tables. When the filter is full, it starts again.
//
// Invariant: the filter has each key of recentKeys, and each key whose sequence number in Pebble is at least
// from. So nothing may write a dedup key a second time, because that would raise its number.
type youngKeys struct {
	filter offheap.Filter
	from   pebble.SeqNum
	// keysLeft is how many more keys the filter can take. It's 0 before the first restart.
	keysLeft int64
}

func (y *youngKeys) add(k Key) {
	y.filter.Add(k.Hash())
	y.keysLeft--
}

// covers reports whether the filter has all keys of a table.
func (y *youngKeys) covers(t *pebble.TableInfo) bool { return t.SmallestSeqNum >= y.from }

// restart forgets the keys of the tables. Each stored key must be in one of them, or in recent.
func (y *youngKeys) restart(levels [][]pebble.SSTableInfo, recent *recentKeys, sizes Sizes) error {
	filter, err := offheap.NewFilter(sizes.YoungBytes)
	if err != nil {
		return err
	}
	y.filter.Free()
	// In a new store, from stays 0, and so even covers the last level, where Pebble sets all numbers to 0.
	*y = youngKeys{filter: filter, keysLeft: sizes.YoungKeys}
	for _, level := range levels {
		for i := range level {
			y.from = max(y.from, level[i].LargestSeqNum+1)
		}
	}
	// These keys use no room, or a small filter would be full from the start, and restart after each flush.
	for k := range recent.all() {
		y.filter.Add(k.Hash())
	}
	return nil
}
