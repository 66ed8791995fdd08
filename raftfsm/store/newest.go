package store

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
	// newestBytes limits the size of the newest blocks in memory. blockOverhead is what each of them
	// takes beyond its content.
	newestBytes   = 4 << 20
	blockOverhead = 256
	// fewNewest is the maximum number of these blocks that a query searches for its topics. With
	// more, the topic index is faster.
	fewNewest = 16
)

// newestBlocks lists the blocks that were written last, and keeps a block's content in memory once it
// has been read. Most readers want new events, and often the same ones. Finding a block in Pebble
// means looking at many tables, because new tables are only merged after a while.
type newestBlocks struct {
	mu sync.RWMutex
	// blocks are consecutive. size is their size with the overhead.
	blocks []*newestBlock
	size   int
}

type newestBlock struct {
	// first and last are the ids of the block's events.
	first, last uint64
	size        int
	// content is nil until the block is read.
	content atomic.Pointer[layout.Block]
}

// add adds the blocks of a transaction, and drops the oldest ones.
func (n *newestBlocks) add(blocks []*newestBlock) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocks = append(n.blocks, blocks...)
	for _, b := range blocks {
		n.size += b.size + blockOverhead
	}
	old := 0
	for ; n.size > newestBytes; old++ {
		n.size -= n.blocks[old].size + blockOverhead
	}
	// The array outlives the reslicing, and would keep the dropped blocks in memory.
	clear(n.blocks[:old])
	n.blocks = n.blocks[old:]
}

// from returns up to most blocks, starting with an event's block. It returns none if the list no
// longer has that block.
func (n *newestBlocks) from(id uint64, most int) []*newestBlock {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if len(n.blocks) == 0 || id < n.blocks[0].first {
		return nil
	}
	i := sort.Search(len(n.blocks), func(i int) bool { return n.blocks[i].last >= id })
	// The caller uses the result without the lock, while add may clear these elements.
	return slices.Clone(n.blocks[i:min(len(n.blocks), i+most)])
}

// newest returns the block with an event if it is one of the newest, and otherwise a block without
// ids.
func (r *reader) newest(id uint64) (layout.Block, error) {
	blocks := r.gen.newest.from(id, 1)
	// Retention doesn't update this list, so it may still have a block that was deleted.
	if len(blocks) == 0 || id < r.gen.floor.Load() {
		return layout.Block{}, nil
	}
	n := blocks[0]
	if known := n.content.Load(); known != nil {
		return *known, nil
	}
	value, closer, err := r.gen.db.Get(layout.BlockKey(n.first))
	if errors.Is(err, pebble.ErrNotFound) { // retention has just removed it
		return layout.Block{}, nil
	}
	if err != nil {
		return layout.Block{}, err
	}
	// Pebble's memory is only valid until Close, but the block stays for later readers.
	b, err := layout.DecodeBlock(n.first, slices.Clone(value))
	if err := errors.Join(err, closer.Close()); err != nil {
		return b, err
	}
	n.content.Store(&b)
	return b, nil
}

// addNewest adds the next blocks to a scan if they are among the newest, and reports whether it has
// done so.
func (r *reader) addNewest(sc *blockScan) bool {
	// The extra block shows whether the scan is more than fewNewest blocks behind.
	blocks := r.gen.newest.from(sc.at, fewNewest+1)
	if sc.descending && !sc.begun { // this block usually has the newest event of the topics
		blocks = blocks[:min(len(blocks), 1)]
	}
	// from only looks forward, so it's of no use to a descending scan after its first block.
	if len(blocks) == 0 || len(blocks) > fewNewest || sc.descending && sc.begun {
		return false
	}
	for _, b := range blocks {
		sc.add(b.first)
	}
	return true
}
