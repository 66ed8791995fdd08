package view

import (
	"errors"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

const (
	// NewestBytes limits the size of the newest blocks in memory. blockOverhead is what each of them
	// takes beyond its content.
	NewestBytes   = 4 << 20
	blockOverhead = 256
)

// newestBlocks lists the blocks that were written last, and keeps a block's content in memory once it
// has been read. Most readers want new events, and often the same ones. Finding a block in Pebble
// means looking at many tables, because new tables are only merged after a while.
type newestBlocks struct {
	mu sync.RWMutex
	// blocks are consecutive. size is their size with the overhead.
	blocks []*NewestBlock
	size   int
}

// NewestBlock is one of the blocks that were written last.
type NewestBlock struct {
	// First and Last are the ids of the block's events.
	First, Last uint64
	Size        int
	ProcessedAt int64
	// content is nil until the block is read.
	content atomic.Pointer[layout.Block]
}

// LoadedBytes returns the size of the block's content in memory, which is 0 until the block is read.
func (n *NewestBlock) LoadedBytes() int {
	if b := n.content.Load(); b != nil {
		return b.Size()
	}
	return 0
}

// add adds the blocks of a transaction, and drops the oldest ones.
func (n *newestBlocks) add(blocks []*NewestBlock) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocks = append(n.blocks, blocks...)
	for _, b := range blocks {
		n.size += b.Size + blockOverhead
	}
	old := 0
	for ; n.size > NewestBytes; old++ {
		n.size -= n.blocks[old].Size + blockOverhead
	}
	// The array outlives the reslicing, and would keep the dropped blocks in memory.
	clear(n.blocks[:old])
	n.blocks = n.blocks[old:]
}

// NewestFrom returns up to most blocks, starting with an event's block. It returns none if the list no
// longer has that block.
func (db *DB) NewestFrom(id uint64, most int) []*NewestBlock {
	n := &db.newest
	n.mu.RLock()
	defer n.mu.RUnlock()
	if len(n.blocks) == 0 || id < n.blocks[0].First {
		return nil
	}
	i := sort.Search(len(n.blocks), func(i int) bool { return n.blocks[i].Last >= id })
	// The caller uses the result without the lock, while add may clear these elements.
	return slices.Clone(n.blocks[i:min(len(n.blocks), i+most)])
}

// newest returns the block with an event if it is one of the newest, and otherwise a block without
// ids.
func (r *Reader) newest(id uint64) (layout.Block, error) {
	blocks := r.DB.NewestFrom(id, 1)
	// Retention doesn't update this list, so it may still have a block that was deleted.
	if len(blocks) == 0 || id < r.DB.Floor() {
		return layout.Block{}, nil
	}
	n := blocks[0]
	if known := n.content.Load(); known != nil {
		return *known, nil
	}
	value, closer, err := r.DB.pebble.Get(layout.BlockKey(n.First))
	if errors.Is(err, pebble.ErrNotFound) { // retention has just removed it
		return layout.Block{}, nil
	}
	if err != nil {
		return layout.Block{}, err
	}
	// Pebble's memory is only valid until Close, but the block stays for later readers.
	b, err := layout.DecodeBlock(n.First, slices.Clone(value))
	if err := errors.Join(err, closer.Close()); err != nil {
		return b, err
	}
	n.content.Store(&b)
	return b, nil
}
