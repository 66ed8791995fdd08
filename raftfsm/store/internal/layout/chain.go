package layout

import (
	"crypto/sha256"
	"fmt"
	"hash"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
)

// Chain is the running hash of all blocks: the SHA-256 of the previous chain, the block's key, and
// the SHA-256 of the block's original value. So the chain can still be checked after a block was
// shrunk.
type Chain [sha256.Size]byte

// Extend adds a block. written is the hash of the block's original value.
func (c *Chain) Extend(h hash.Hash, key []byte, written [sha256.Size]byte) {
	h.Reset()
	h.Write(c[:])
	h.Write(key)
	h.Write(written[:])
	h.Sum(c[:0])
}

// HashOf returns the SHA-256 of a value. It reuses h.
func HashOf(h hash.Hash, value []byte) (sum [sha256.Size]byte) {
	h.Reset()
	h.Write(value)
	h.Sum(sum[:0])
	return sum
}

// WrittenHash returns the hash of the block's original value. value is its current one.
func (b *Block) WrittenHash(h hash.Hash, value []byte) [sha256.Size]byte {
	if b.written != nil {
		return [sha256.Size]byte(b.written)
	}
	return HashOf(h, value)
}

// Add adds a stored block or a run. value is the block's current value.
func (c *Chain) Add(h hash.Hash, b *Block, value []byte) error {
	if !b.IsRun() {
		c.Extend(h, BlockKey(b.First), b.WrittenHash(h, value))
		return nil
	}
	r := b.Run()
	if r.Before != *c {
		return fmt.Errorf("%w: the events before %d do not have the digest of the run after them", oncelog.ErrCorrupt, b.First)
	}
	*c = r.After
	return nil
}

// ChainBefore computes the chain before the block that begins with first, from the last anchor or run. It changes the
// iterator's bounds. One iterator must read both anchors and blocks, because a run can replace them at any time.
func ChainBefore(it *pebble.Iterator, first uint64) (c Chain, err error) {
	// The first blocks have no anchor, and their chain starts at zero.
	var from uint64
	it.SetBounds(AnchorKey(0), AnchorKey(first+1))
	if it.Last() {
		if from, err = ParseAnchorKey(it.Key()); err != nil {
			return c, err
		}
		copy(c[:], it.Value())
	}
	if err := it.Error(); err != nil || from == first {
		return c, err
	}
	type link struct {
		first   uint64
		written [sha256.Size]byte
	}
	var links []link
	h := sha256.New()
	it.SetBounds(BlockKey(from), BlockKey(first))
	for ok := it.Last(); ok; ok = it.Prev() {
		b, err := CurrentBlock(it)
		if err != nil {
			return c, err
		}
		if b.IsRun() {
			c = b.Run().After
			break
		}
		links = append(links, link{b.First, b.WrittenHash(h, it.Value())})
	}
	for _, l := range slices.Backward(links) {
		c.Extend(h, BlockKey(l.first), l.written)
	}
	return c, nil
}
