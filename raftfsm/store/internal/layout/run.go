package layout

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/oncelog/oncelog"
)

// RunLen is the length of a run's value, which begins like a shrunk block of 0 events:
//
//	 0  i64  processed_at of its last block
//	 8  u32  shrunkBit
//	12  u64  number of ids
//	20  u64  number of blocks
//	28  32   the digest chain before its first block
//	60  32   the digest chain after its last block
const RunLen = BlockHeader + 2*8 + 2*sha256.Size

// Run is what is left of consecutive blocks whose events are all removed.
type Run struct {
	First, IDs, Blocks uint64
	ProcessedAt        int64
	Before, After      Chain
}

// Encode returns the run's value.
func (r *Run) Encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, RunLen), uint64(r.ProcessedAt))
	b = binary.BigEndian.AppendUint32(b, shrunkBit)
	b = binary.BigEndian.AppendUint64(b, r.IDs)
	b = binary.BigEndian.AppendUint64(b, r.Blocks)
	b = append(b, r.Before[:]...)
	return append(b, r.After[:]...)
}

// decodeRun is [Block.Decode] for a run.
func (b *Block) decodeRun(first uint64, value []byte) error {
	if len(value) != RunLen {
		return fmt.Errorf("block %d: %w: a run of %d bytes", first, oncelog.ErrCorrupt, len(value))
	}
	*b = Block{
		First: first, IDs: binary.BigEndian.Uint64(value[BlockHeader:]),
		ProcessedAt: int64(binary.BigEndian.Uint64(value)), records: value[BlockHeader:],
	}
	if r := b.Run(); first == 0 || r.Blocks == 0 || r.Blocks > r.IDs || first+r.IDs < first {
		return fmt.Errorf("block %d: %w: a run of %d events in %d blocks", first, oncelog.ErrCorrupt, r.IDs, r.Blocks)
	}
	return nil
}

// IsRun reports whether the block is a [Run].
func (b *Block) IsRun() bool { return len(b.ends) == 0 }

// Run returns the content of a block that is a run.
func (b *Block) Run() Run {
	return Run{
		First: b.First, IDs: b.IDs, Blocks: binary.BigEndian.Uint64(b.records[8:]), ProcessedAt: b.ProcessedAt,
		Before: Chain(b.records[16:]), After: Chain(b.records[16+sha256.Size:]),
	}
}
