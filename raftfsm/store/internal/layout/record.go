package layout

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// RecordHeader is the length of a record's fixed part. A record is one encoded event. The node that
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
const RecordHeader = 24

// Record is one well-formed record.
type Record []byte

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

// FirstRecord returns the first record in b.
func FirstRecord(b []byte) (Record, error) {
	if len(b) < RecordHeader {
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
	size := RecordHeader + int(topic) + int(eventID) + int(source) + int(payload)
	if size > len(b) {
		return nil, fmt.Errorf("%w: %d of %d bytes", oncelog.ErrCorrupt, len(b), size)
	}
	return b[:size:size], nil
}

// Timestamp returns the event's timestamp, in nanoseconds since 1970.
func (r Record) Timestamp() int64 { return int64(binary.BigEndian.Uint64(r)) }

// Instant returns the event's timestamp as the indexes have it.
func (r Record) Instant() Instant { return InstantOfNanos(r.Timestamp()) }

// PayloadHash returns the first 8 bytes of the payload's SHA-256.
func (r Record) PayloadHash() uint64 { return binary.BigEndian.Uint64(r[8:]) }

// Ends returns the offsets at which the topic, the event_id and the source end.
func (r Record) Ends() (topic, eventID, source int) {
	topic = RecordHeader + int(r[20])
	eventID = topic + int(r[21])
	return topic, eventID, eventID + int(r[22])
}

// Topic returns the event's topic. Like the other parts, it shares memory with the record.
func (r Record) Topic() []byte {
	topic, _, _ := r.Ends()
	return r[RecordHeader:topic]
}

// EventID returns the event's event_id.
func (r Record) EventID() []byte {
	topic, eventID, _ := r.Ends()
	return r[topic:eventID]
}

// Source returns the event's source.
func (r Record) Source() []byte {
	_, eventID, source := r.Ends()
	return r[eventID:source]
}

// Payload returns the event's payload.
func (r Record) Payload() []byte {
	_, _, source := r.Ends()
	return r[source:]
}

// View sets e to the event in r, which has this id. It shares memory with the record.
func (r Record) View(id uint64, e *eval.Event) {
	topic, eventID, source := r.Ends()
	e.ID = id
	e.Timestamp = r.Timestamp()
	e.Topic = r[RecordHeader:topic]
	e.EventID = r[topic:eventID]
	e.Source = r[eventID:source]
	e.Payload = r[source:]
}

// ValidateNames returns an error if [oncelog.Event.Validate] would reject the names. Nearly all names are
// printable ASCII, so the event usually doesn't have to be decoded.
func (r Record) ValidateNames() error {
	topic, eventID, source := r.Ends()
	plain := true
	for _, c := range r[RecordHeader:source] {
		plain = plain && c >= ' ' && c < 0x7f
	}
	if plain {
		return nil
	}
	e := oncelog.Event{
		Topic: string(r[RecordHeader:topic]), EventID: string(r[topic:eventID]), Source: string(r[eventID:source]),
		Timestamp: time.Unix(0, r.Timestamp()), Payload: r.Payload(),
	}
	return e.Validate()
}

// MatchesPayloadHash reports whether the payload has the hash in the record's header.
func (r Record) MatchesPayloadHash() bool {
	sum := sha256.Sum256(r.Payload())
	return binary.BigEndian.Uint64(sum[:]) == r.PayloadHash()
}

// IsBlank reports whether a purge has overwritten the record. No event_id contains a zero byte.
func (r Record) IsBlank() bool { return r[RecordHeader+int(r[20])] == 0 }

// Blank returns a copy of the record with zeros for its event_id, source and payload. It keeps the
// size, the topic and the timestamp, so the indexes and the trims stay valid.
func (r Record) Blank() Record {
	topic, _, _ := r.Ends()
	blank := make(Record, len(r))
	copy(blank, r[:topic])
	return blank
}

// Found is a record with its id and processed_at, which its block stores.
type Found struct {
	Record      Record
	ID          uint64
	processedAt int64
}

// Event decodes the record. The payload shares memory with the record. The names are copied as one
// string.
func (f *Found) Event() oncelog.Record {
	topic, eventID, source := f.Record.Ends()
	names := string(f.Record[:source])
	return oncelog.Record{
		ID: f.ID,
		Event: oncelog.Event{
			Topic:     names[RecordHeader:topic],
			EventID:   names[topic:eventID],
			Source:    names[eventID:source],
			Timestamp: time.Unix(0, f.Record.Timestamp()).UTC(),
			Payload:   []byte(f.Record[source:]),
		},
		ProcessedAt: time.Unix(0, f.processedAt).UTC(),
	}
}
