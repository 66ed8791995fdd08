package eval

import (
	"math"
	"sync"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/column"
)

// memo remembers what the code for single events has found for the codes of a range's columns. It may forget
// anything at any time, so it only affects the speed.
type memo struct {
	entries [memoEntries]memoEntry
	// epoch is the first tag that is valid now. Each question of a plan has a tag of its own after it.
	epoch uint32
}

type memoEntry struct {
	key        uint64
	tag, value uint32
}

const (
	memoBits    = 17
	memoEntries = 1 << memoBits
	// MemoBytes is the memory that a fold needs in addition, once it gets a [Batch].
	MemoBytes = 16*memoEntries + 12*column.BatchEvents
)

// golden is 2^64 divided by the golden ratio. Multiplying by it spreads numbers evenly.
const golden = 0x9e3779b97f4a7c15

// The questions of a plan. Each test, each input and each axis of a grid has its own.
const (
	rowQuestion = iota
	windowQuestion
	firstAxisQuestion
	firstInputQuestion = firstAxisQuestion + 1 + oncelog.MaxGroupFields
	firstTestQuestion  = firstInputQuestion + oncelog.MaxFunctions
	questions          = firstTestQuestion + oncelog.MaxConditions
)

// memos saves a small total the time for clearing a new memo. They contain codes, but no values that an erasure
// would have to reach.
var memos = sync.Pool{New: func() any { return new(memo) }}

// forget makes all entries invalid.
func (m *memo) forget() {
	if m.epoch > math.MaxUint32-2*questions {
		*m = memo{}
	}
	m.epoch += questions
}

// find returns the place for a key. Keys that differ only in their low bits never share one, and their places
// are close together, so that the codes of a small dictionary stay in the CPU's cache.
func (m *memo) find(key, salt uint64) *memoEntry {
	return &m.entries[(key+(key>>memoBits+salt)*golden>>(64-memoBits))%memoEntries]
}
