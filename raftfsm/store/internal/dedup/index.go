package dedup

import (
	"math"
	"math/bits"
	"slices"
	"sort"

	sstblock "github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
)

// blockIndex is a table's index in a third of the memory. For each block, Pebble's index has a bound that no key of
// the block exceeds. This one only keeps the last bound of each group of blocks, and a mark of 16 bits for the others.
//
// Invariant: within a group, a greater key never has a smaller mark. So a search can end before the key's block, but
// never after it, and [keyTable.find] reads on until it has passed the key:
//
//	block    0      1      2      3
//	bound    17.2   40.1   40.8   63.5
//	mark     17     40     40     63      the search for 40.5 ends at block 1, and find goes to block 2
//
// Within a topic, keys are hashes, so they rarely have the same mark as a bound.
type blockIndex struct {
	groups []blockGroup
	marks  []uint16
	// offsets has the start of each block in the file, followed by the end of the last one.
	offsets []uint32
}

// blockGroup is a range of blocks whose bounds have the same topic.
type blockGroup struct {
	// last is the bound of the last block, and firstHi is from the bound of the first one.
	last    Key
	firstHi uint64
	// The blocks are those from start up to end.
	start, end int32
}

const (
	// groupBlocks is the most blocks in a group. That also limits the reads for keys with a long common prefix.
	groupBlocks = 64
	// These are the bytes of memory for each group and each block.
	bytesPerGroup, bytesPerBlock = 40, 2 + 4
)

// mark scales a key to the group's range. The key must not be greater than the group's last bound.
func (g *blockGroup) mark(k Key) uint16 {
	if k.Topic < g.last.Topic || k.Hi < g.firstHi {
		return 0
	}
	shift := max(bits.Len64(g.last.Hi-g.firstHi)-16, 0)
	return uint16((k.Hi - g.firstHi) >> shift)
}

// newBlockIndex converts Pebble's index, whose checksum must have been verified.
func newBlockIndex(data []byte) (*blockIndex, error) {
	var it colblk.IndexIter
	if err := it.Init(tableOptions.Comparer, data, sstblock.NoTransforms); err != nil {
		return nil, err
	}
	it.Last()
	blocks := it.RowIndex() + 1
	x := &blockIndex{marks: make([]uint16, 0, blocks), offsets: make([]uint32, 1, blocks+1)}
	group := make([]Key, 0, groupBlocks)
	var previous Key
	for ok := it.First(); ok; ok = it.Next() {
		at, err := it.BlockHandleWithProperties()
		if err != nil {
			return nil, err
		}
		bound, end := boundOf(it.Separator()), at.Offset+at.Length+sstblock.TrailerLen
		isNext := at.Offset == uint64(x.offsets[len(x.offsets)-1]) && bound.Compare(previous) >= 0
		if !isNext || end > math.MaxUint32 {
			return nil, errTableLayout
		}
		if len(group) == groupBlocks || bound.Topic != previous.Topic {
			x.addGroup(group)
			group = group[:0]
		}
		group = append(group, bound)
		x.offsets = append(x.offsets, uint32(end))
		previous = bound
	}
	x.addGroup(group)
	x.groups = slices.Clone(x.groups) // without the spare capacity
	return x, nil
}

func (x *blockIndex) addGroup(bounds []Key) {
	if len(bounds) == 0 {
		return
	}
	start := int32(len(x.marks))
	g := blockGroup{last: bounds[len(bounds)-1], firstHi: bounds[0].Hi, start: start, end: start + int32(len(bounds))}
	for _, bound := range bounds {
		x.marks = append(x.marks, g.mark(bound))
	}
	x.groups = append(x.groups, g)
}

func (x *blockIndex) blocks() int { return len(x.marks) }

func (x *blockIndex) bytes() int64 {
	return int64(len(x.groups)*bytesPerGroup + x.blocks()*bytesPerBlock)
}

// search returns the first block that may have a key, or the number of blocks if there is none.
func (x *blockIndex) search(k Key) int {
	i := sort.Search(len(x.groups), func(i int) bool { return x.groups[i].last.Compare(k) >= 0 })
	if i == len(x.groups) {
		return x.blocks()
	}
	g := &x.groups[i]
	// Of several equal marks, this finds the first.
	skipped, _ := slices.BinarySearch(x.marks[g.start:g.end], g.mark(k))
	return int(g.start) + skipped
}

// handle returns where a block is in the file.
func (x *blockIndex) handle(block int) sstblock.Handle {
	start, end := uint64(x.offsets[block]), uint64(x.offsets[block+1])
	return sstblock.Handle{Offset: start, Length: end - start - sstblock.TrailerLen}
}
