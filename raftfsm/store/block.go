package store

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

const (
	// maxBlockBytes is the maximum size of a block's records. A larger record gets its own block.
	// The limit is part of the format, because all nodes must write the same blocks.
	maxBlockBytes = 64 << 10
	// blockHeader is the length of a block's fixed part. A block is:
	//
	//	 0     i64      processed_at of all its events, nanoseconds since 1970
	//	 8     u32      number of events n, 1 or more
	//	12     n × u32  where each record ends, counted from the start of the first record
	//	12+4n           the records; the first one's id is in the key, and the ids of the others follow it
	//
	// If a block was shrunk, the highest bit of n is set, the records of removed events are empty,
	// and the hash of the original value precedes the records. A purge writes the same layout, but
	// overwrites the event_id, the source and the payload of a record with zeros. For a run, see runLen.
	blockHeader = 12
	shrunkBit   = 1 << 31
)

func blockLen(records []rawRecord) int {
	n := blockHeader + 4*len(records)
	for _, r := range records {
		n += len(r)
	}
	return n
}

// putBlock encodes a block into dst, which must be blockLen(records) bytes long.
func putBlock(dst []byte, processedAt int64, records []rawRecord) {
	binary.BigEndian.PutUint64(dst, uint64(processedAt))
	binary.BigEndian.PutUint32(dst[8:], uint32(len(records)))
	ends, body := dst[blockHeader:], dst[blockHeader+4*len(records):]
	end := 0
	for i, r := range records {
		end += copy(body[end:], r)
		binary.BigEndian.PutUint32(ends[4*i:], uint32(end))
	}
}

// block is a decoded block. It shares memory with the value that was decoded. Its methods take a
// pointer, because a scan calls them for each event, and would spend 7% of its time on the copies.
type block struct {
	// ids is the number of the block's ids, which begin with first. It's 0 for no block.
	first, ids  uint64
	processedAt int64
	// Invariant: ends has an ascending u32 for each record, the last one is len(records), and every
	// record is well formed. But a run has no ends, and records is the rest of its value.
	ends    []byte
	records []byte
	// written is the hash of the original value if the block was shrunk or purged, and nil
	// otherwise. Only such a block has empty or blank records.
	written []byte
}

func decodeBlock(first uint64, value []byte) (b block, err error) {
	err = b.decode(first, value)
	return b, err
}

// decode is decodeBlock without a copy of the result. After an error, b must not be used.
func (b *block) decode(first uint64, value []byte) error {
	if len(value) < blockHeader {
		return fmt.Errorf("block %d: %w: header cut off", first, oncelog.ErrCorrupt)
	}
	n := uint64(binary.BigEndian.Uint32(value[8:]))
	if n == shrunkBit {
		return b.decodeRun(first, value)
	}
	shrunk := n&shrunkBit != 0
	n &^= shrunkBit
	// Ids start at 1, and no block is written empty. A corrupted n must neither reach beyond the value nor
	// make the ids wrap around.
	if first == 0 || n == 0 || n > uint64(len(value)-blockHeader)/4 || first+n < first {
		return fmt.Errorf("block %d: %w: %d events in %d bytes", first, oncelog.ErrCorrupt, n, len(value))
	}
	split := blockHeader + 4*int(n)
	b.first = first
	b.ids = n
	b.processedAt = int64(binary.BigEndian.Uint64(value))
	b.ends = value[blockHeader:split]
	b.records = value[split:]
	b.written = nil
	if shrunk {
		if len(b.records) < sha256.Size {
			return fmt.Errorf("block %d: %w: hash cut off", first, oncelog.ErrCorrupt)
		}
		b.written = b.records[:sha256.Size]
		b.records = b.records[sha256.Size:]
	}
	return b.check()
}

// check returns an error if the invariant of ends and records doesn't hold.
func (b *block) check() error {
	at := 0
	for i := range b.len() {
		// Shrinking leaves an empty record for each removed event, so that the others keep their ids.
		if b.written != nil && b.end(i) == at {
			continue
		}
		r, err := firstRecord(b.records[at:])
		if err != nil {
			return fmt.Errorf("block %d, event %d: %w", b.first, i, err)
		}
		at += len(r)
		if b.end(i) != at {
			return fmt.Errorf("block %d, event %d: %w: ends at byte %d, not %d",
				b.first, i, oncelog.ErrCorrupt, at, b.end(i))
		}
	}
	if at != len(b.records) {
		return fmt.Errorf("block %d: %w: %d bytes after the last record",
			b.first, oncelog.ErrCorrupt, len(b.records)-at)
	}
	return nil
}

// has reports whether the block contains the event with this id. For an id below first, the difference
// wraps around, so one comparison checks both ends.
func (b *block) has(id uint64) bool { return id-b.first < b.ids }

// len returns the number of records, including empty ones. A run has none.
func (b *block) len() int { return len(b.ends) / 4 }

func (b *block) last() uint64  { return b.first + b.ids - 1 }
func (b *block) end(i int) int { return int(binary.BigEndian.Uint32(b.ends[4*i:])) }
func (b *block) size() int     { return len(b.ends) + len(b.records) }

// events yields the records that weren't removed, with their indexes.
func (b *block) events() iter.Seq2[int, rawRecord] {
	return func(yield func(int, rawRecord) bool) {
		for i := range b.len() {
			if r := b.record(i); len(r) > 0 && !yield(i, r) {
				return
			}
		}
	}
}

// record returns the i-th record. It's empty if the event was removed and the block was shrunk. b must not be a run.
func (b *block) record(i int) rawRecord {
	start, end := 0, b.end(i)
	if i > 0 {
		start = b.end(i - 1)
	}
	// Callers get the payload as a part of this slice, and appending to it must not overwrite the next
	// record.
	return b.records[start:end:end]
}

// currentBlock decodes the block at the iterator's position. It is valid until the iterator moves.
func currentBlock(it *pebble.Iterator) (block, error) {
	first, err := parseBlockKey(it.Key())
	if err != nil {
		return block{}, err
	}
	value, err := it.ValueAndErr()
	if err != nil {
		return block{}, err
	}
	return decodeBlock(first, value)
}

// blockBuilder collects the records of the next block.
type blockBuilder struct {
	first   uint64
	bytes   int
	records []rawRecord
	// times contains the timestamps of the records. spans is a buffer for closeBlock.
	times []instant
	spans []span
}

// empty returns an empty builder with the buffers of b.
func (b *blockBuilder) empty() blockBuilder {
	return blockBuilder{records: b.records[:0], times: b.times[:0], spans: b.spans[:0]}
}

// addToBlock adds a new event to the current block. If the event doesn't fit, it starts another
// block.
func (t *txn) addToBlock(id uint64, e stagedEvent, processedAt int64) {
	b := &t.block
	if len(b.records) > 0 && b.bytes+len(e.record) > maxBlockBytes {
		t.closeBlock(processedAt)
	}
	if len(b.records) == 0 {
		b.first = id
	}
	b.records = append(b.records, e.record)
	b.times = append(b.times, e.record.instant())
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
	op := t.batch.SetDeferred(blockKeyLen, blockLen(b.records))
	copy(op.Key, blockKey(b.first))
	putBlock(op.Value, processedAt, b.records)
	t.applied.chain.extend(t.hash, op.Key, hashOf(t.hash, op.Value))
	t.written = append(t.written, &newestBlock{
		first: b.first, last: b.first + uint64(len(b.records)) - 1, size: len(op.Value),
	})
	t.finish(op)
	t.topics.endBlock(func(topic uint32, e topicEntry) {
		op := t.batch.SetDeferred(topicKeyLen, topicValueLen)
		putTopicKey(op.Key, topic, b.first)
		e.put(op.Value)
		t.finish(op)
	})
	b.spans = appendSpans(b.spans[:0], b.times)
	for _, s := range b.spans {
		op := t.batch.SetDeferred(timeKeyLen, timeValueLen)
		timeEntry{s, b.first}.put(op.Key, op.Value)
		t.finish(op)
	}
	// The records point into log entries, which the reused buffer would keep in memory.
	clear(b.records)
	b.records = b.records[:0]
	b.times = b.times[:0]
	b.bytes = 0
}

// recordHeader is the length of a record's fixed part. A record is one encoded event. The node that
// receives the request encodes it, and all nodes store the same bytes:
//
//	 0  i64  timestamp, nanoseconds since 1970
//	 8  u64  first 8 bytes of the payload's SHA-256
//	16  u32  payload length p
//	20  u8   topic length t, 1 to 255
//	21  u8   event_id length e, 1 to 255
//	22  u8   source length s, 1 to 255
//	23  u8   0
//	24       topic (t), event_id (e), source (s), payload (p)
const recordHeader = 24

// rawRecord is one well-formed record.
type rawRecord []byte

// AppendRecord appends the record of e to dst. The event must have passed [oncelog.Event.Validate].
func AppendRecord(dst []byte, e *oncelog.Event) []byte {
	digest := sha256.Sum256(e.Payload)
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.Timestamp.UnixNano()))
	dst = append(dst, digest[:8]...)
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(e.Payload)))
	dst = append(dst, byte(len(e.Topic)), byte(len(e.EventID)), byte(len(e.Source)), 0)
	dst = append(dst, e.Topic...)
	dst = append(dst, e.EventID...)
	dst = append(dst, e.Source...)
	return append(dst, e.Payload...)
}

// CountRecords returns the number of consecutive records. If a record is malformed, it returns an
// [oncelog.ErrCorrupt]. It doesn't compare the hashes with the payloads, because that would cost as
// much as encoding the records.
func CountRecords(records []byte) (int, error) {
	n := 0
	for at := 0; at < len(records); n++ {
		r, err := firstRecord(records[at:])
		if err != nil {
			return 0, fmt.Errorf("record at byte %d: %w", at, err)
		}
		at += len(r)
	}
	return n, nil
}

// ValidateRecords returns an error if [oncelog.Event.Validate] would reject a record's names. The
// records must be well formed. Payloads aren't parsed.
func ValidateRecords(records []byte) error {
	for at := 0; at < len(records); {
		r, err := firstRecord(records[at:])
		if err != nil {
			return err
		}
		if err := r.validateNames(); err != nil {
			return fmt.Errorf("record at byte %d: %w", at, err)
		}
		at += len(r)
	}
	return nil
}

// validateNames first checks the bytes of the names. Nearly all names are printable ASCII, so the
// event usually doesn't have to be decoded.
func (r rawRecord) validateNames() error {
	topic, eventID, source := r.ends()
	plain := true
	for _, c := range r[recordHeader:source] {
		plain = plain && c >= ' ' && c < 0x7f
	}
	if plain {
		return nil
	}
	e := oncelog.Event{
		Topic: string(r[recordHeader:topic]), EventID: string(r[topic:eventID]), Source: string(r[eventID:source]),
		Timestamp: time.Unix(0, r.timestamp()), Payload: r.payload(),
	}
	return e.Validate()
}

// firstRecord returns the first record in b.
func firstRecord(b []byte) (rawRecord, error) {
	if len(b) < recordHeader {
		return nil, fmt.Errorf("%w: header cut off after %d bytes", oncelog.ErrCorrupt, len(b))
	}
	payload := binary.BigEndian.Uint32(b[16:])
	topic, eventID, source, reserved := b[20], b[21], b[22], b[23]
	switch {
	case payload > oncelog.MaxPayloadBytes:
		return nil, fmt.Errorf("%w: payload of %d bytes", oncelog.ErrCorrupt, payload)
	case topic == 0 || eventID == 0 || source == 0:
		return nil, fmt.Errorf("%w: an empty name", oncelog.ErrCorrupt)
	case reserved != 0:
		return nil, fmt.Errorf("%w: reserved byte is %d", oncelog.ErrCorrupt, reserved)
	}
	size := recordHeader + int(topic) + int(eventID) + int(source) + int(payload)
	if size > len(b) {
		return nil, fmt.Errorf("%w: %d of %d bytes", oncelog.ErrCorrupt, len(b), size)
	}
	return b[:size:size], nil
}

func (r rawRecord) timestamp() int64    { return int64(binary.BigEndian.Uint64(r)) }
func (r rawRecord) instant() instant    { return instantOfNanos(r.timestamp()) }
func (r rawRecord) payloadHash() uint64 { return binary.BigEndian.Uint64(r[8:]) }

// ends returns the offsets at which the topic, the event_id and the source end.
func (r rawRecord) ends() (topic, eventID, source int) {
	topic = recordHeader + int(r[20])
	eventID = topic + int(r[21])
	return topic, eventID, eventID + int(r[22])
}

func (r rawRecord) topic() []byte {
	topic, _, _ := r.ends()
	return r[recordHeader:topic]
}

func (r rawRecord) eventID() []byte {
	topic, eventID, _ := r.ends()
	return r[topic:eventID]
}

func (r rawRecord) source() []byte {
	_, eventID, source := r.ends()
	return r[eventID:source]
}

func (r rawRecord) payload() []byte {
	_, _, source := r.ends()
	return r[source:]
}

// view sets e to the event in r, which has this id. It shares memory with the record.
func (r rawRecord) view(id uint64, e *eval.Event) {
	topic, eventID, source := r.ends()
	e.ID = id
	e.Timestamp = r.timestamp()
	e.Topic = r[recordHeader:topic]
	e.EventID = r[topic:eventID]
	e.Source = r[eventID:source]
	e.Payload = r[source:]
}
