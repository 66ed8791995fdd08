package dedup

import (
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Config configures a [Finder]. All fields are required.
type Config struct {
	// FS is the file system from which the finder loads the tables' filters and indexes.
	FS vfs.FS
	// CacheBytes is the most memory for those filters and indexes.
	CacheBytes int64
	Sizes      Sizes
	// OnMemory receives how much of CacheBytes is in use, and how much it would take for all keys.
	OnMemory func(used, wanted int64)
	// OnLookups receives how many keys were looked up, and the reads and the time that more memory would have saved.
	OnLookups func(keys, extraReads int, extraTime time.Duration)
}

// Sizes decide in which step a key is found. Tests make them small.
type Sizes struct {
	// SegmentKeys is how many keys fill a segment of the recent keys. An entry's number must fit into 16 bits.
	SegmentKeys int
	// YoungBytes is the size of the filter of young keys, and YoungKeys is how many keys fill it.
	YoungBytes, YoungKeys int64
	// IdleLookups is how long a table keeps its memory without being needed. Keys are sorted by topic, so a topic
	// that gets no more events leaves its memory to the others.
	IdleLookups int64
}

// DefaultSizes returns the sizes for a filter of young keys that takes at most filterBytes.
func DefaultSizes(filterBytes int64) Sizes {
	// A larger filter would be of no use, because this one covers all tables of L0 several times over.
	young := min(filterBytes, 16<<20)
	return Sizes{SegmentKeys: 1 << 16, YoungBytes: young, YoungKeys: young, IdleLookups: 1 << 24}
}
