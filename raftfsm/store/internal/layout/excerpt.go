package layout

import "encoding/binary"

// DecodeExcerpt is [DecodeBlock] for a caller that only needs the event id among some ids. If the whole block lies within
// those, the result is an excerpt: a block with only that event. Checking the other records would take a fifth of the
// time for a customer's list. Pebble's checksum still covers them all.
func DecodeExcerpt(first uint64, value []byte, id uint64, among IDRange) (Block, error) {
	if len(value) < BlockHeader {
		return DecodeBlock(first, value)
	}
	// In a run or a rewritten block, n has the shrunkBit, which makes it too large.
	n := uint64(binary.BigEndian.Uint32(value[8:]))
	isPlain := n <= uint64(len(value)-BlockHeader)/4
	if !isPlain || id-first >= n || first < among.First || first+n-1 > among.Last {
		return DecodeBlock(first, value)
	}
	split, i := BlockHeader+4*int(n), int(id-first)
	whole := Block{ends: value[BlockHeader:split], records: value[split:]}
	start, end := 0, whole.end(i)
	if i > 0 {
		start = whole.end(i - 1)
	}
	// With 32 bits, a corrupted offset can be negative.
	if start < 0 || start > end || end > len(whole.records) {
		return DecodeBlock(first, value) // which describes the damage
	}
	b := Block{
		First: id, IDs: 1, ProcessedAt: int64(binary.BigEndian.Uint64(value)),
		ends: binary.BigEndian.AppendUint32(nil, uint32(end-start)), records: whole.records[start:end],
		omittedBefore: i,
	}
	b.omittedBytes = whole.Size() - b.Size()
	if err := b.check(); err != nil {
		return DecodeBlock(first, value)
	}
	return b, nil
}

// StoredFirst returns the id in the block's key. It's First, unless the block is an excerpt.
func (b *Block) StoredFirst() uint64 { return b.First - uint64(b.omittedBefore) }

// OmittedBytes returns how much smaller an excerpt is than its block.
func (b *Block) OmittedBytes() int { return b.omittedBytes }
