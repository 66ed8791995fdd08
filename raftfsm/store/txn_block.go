package store

import (
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// blockBuilder collects the records of the next block.
type blockBuilder struct {
	first   uint64
	bytes   int
	records []layout.Record
	// times contains the timestamps of the records. spans is a buffer for closeBlock.
	times []layout.Instant
	spans []layout.Span
}

// empty returns an empty builder with the buffers of b.
func (b *blockBuilder) empty() blockBuilder {
	return blockBuilder{records: b.records[:0], times: b.times[:0], spans: b.spans[:0]}
}

// addToBlock adds a new event to the current block. If the event doesn't fit, it starts another
// block.
func (t *txn) addToBlock(id uint64, e stagedEvent, processedAt int64) {
	b := &t.block
	if len(b.records) > 0 && b.bytes+len(e.record) > layout.MaxBlockBytes {
		t.closeBlock(processedAt)
	}
	if len(b.records) == 0 {
		b.first = id
	}
	b.records = append(b.records, e.record)
	b.times = append(b.times, e.record.Instant())
	b.bytes += len(e.record)
	t.topics.add(e.topic, id, e.record)
}

// closeBlock writes the current block and its index entries directly into the Pebble batch, without
// another copy.
func (t *txn) closeBlock(processedAt int64) {
	b := &t.block
	if len(b.records) == 0 {
		return
	}
	// An anchor has the chain before its block, so it's written before the chain is extended.
	t.addAnchor(b.first)
	op := t.batch.SetDeferred(layout.BlockKeyLen, layout.BlockLen(b.records))
	copy(op.Key, layout.BlockKey(b.first))
	layout.PutBlock(op.Value, processedAt, b.records)
	t.applied.chain.Extend(t.hash, op.Key, layout.HashOf(t.hash, op.Value))
	t.written = append(t.written, &view.NewestBlock{
		First: b.first, Last: b.first + uint64(len(b.records)) - 1, Size: len(op.Value), ProcessedAt: processedAt,
	})
	t.finish(op)
	t.topics.endBlock(func(topic uint32, e layout.TopicEntry) {
		op := t.batch.SetDeferred(layout.TopicKeyLen, layout.TopicValueLen)
		layout.PutTopicKey(op.Key, topic, b.first)
		e.Put(op.Value)
		t.finish(op)
	})
	b.spans = layout.AppendSpans(b.spans[:0], b.times)
	for _, s := range b.spans {
		op := t.batch.SetDeferred(layout.TimeKeyLen, layout.TimeValueLen)
		layout.TimeEntry{Span: s, First: b.first}.Put(op.Key, op.Value)
		t.finish(op)
	}
	// The records point into log entries, which the reused buffer would keep in memory.
	clear(b.records)
	b.records = b.records[:0]
	b.times = b.times[:0]
	b.bytes = 0
}
