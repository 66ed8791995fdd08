package dedup

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/offheap"
)

const (
	// Kind is the first byte of each key in Pebble.
	Kind = 'd'
	// KeyLen is the length of a key in Pebble.
	KeyLen = 1 + 4 + 16
	// ValueLen is the length of a value in Pebble.
	ValueLen = 8 + 8
	// RefusedBit marks the value of a refused event. No id is that large.
	RefusedBit = 1 << 63
)

// Key identifies an event by its topic and 128 bits of the SHA-256 of its event_id. It
// consists of integers because they are faster to compare and hash than bytes.
type Key struct {
	// Topic is the id of the topic, or the number of one of its eras.
	Topic  uint32
	Hi, Lo uint64
}

// NewKey returns the key of an event.
func NewKey(topic uint32, eventID []byte) Key {
	digest := sha256.Sum256(eventID)
	return Key{
		Topic: topic,
		Hi:    binary.BigEndian.Uint64(digest[:]),
		Lo:    binary.BigEndian.Uint64(digest[8:]),
	}
}

// Hash returns the key as a filter takes it. The same event_id may occur in many topics, and multiplying the topic
// by an odd constant selects a different word for each of them.
func (k Key) Hash() offheap.Hash {
	return offheap.Hash{Hi: k.Hi + uint64(k.Topic)*0x9e3779b97f4a7c15, Lo: k.Lo}
}

// Compare sorts keys like their encoding.
func (k Key) Compare(other Key) int {
	if k.Topic != other.Topic {
		return cmp.Compare(k.Topic, other.Topic)
	}
	if k.Hi != other.Hi {
		return cmp.Compare(k.Hi, other.Hi)
	}
	return cmp.Compare(k.Lo, other.Lo)
}

// Put encodes the key into the first [KeyLen] bytes of dst.
func (k Key) Put(dst []byte) {
	dst[0] = Kind
	binary.BigEndian.PutUint32(dst[1:], k.Topic)
	binary.BigEndian.PutUint64(dst[5:], k.Hi)
	binary.BigEndian.PutUint64(dst[13:], k.Lo)
}

// Encode returns the key as Pebble has it.
func (k Key) Encode() (key [KeyLen]byte) {
	k.Put(key[:])
	return key
}

// ParseKey decodes what [Key.Put] encodes.
func ParseKey(key []byte) (Key, error) {
	if len(key) != KeyLen || key[0] != Kind {
		return Key{}, fmt.Errorf("%w: key %x of a dedup entry", oncelog.ErrCorrupt, key)
	}
	return Key{
		Topic: binary.BigEndian.Uint32(key[1:]),
		Hi:    binary.BigEndian.Uint64(key[5:]),
		Lo:    binary.BigEndian.Uint64(key[13:]),
	}, nil
}

// Value is the value of a key in the dedup index: the event's id and the first 8 bytes of its
// payload's SHA-256. If the id is 0, there's no such event. The key of a refused event has a mark in
// place of the id, see [RefusedBit].
type Value struct {
	ID      uint64
	Payload uint64
}

// IsRefused reports whether the event was refused.
func (v Value) IsRefused() bool { return v.ID&RefusedBit != 0 }

// Put encodes the value into the first [ValueLen] bytes of dst.
func (v Value) Put(dst []byte) {
	binary.BigEndian.PutUint64(dst, v.ID)
	binary.BigEndian.PutUint64(dst[8:], v.Payload)
}

// ParseValue decodes what [Value.Put] encodes.
func ParseValue(value []byte) (Value, error) {
	if len(value) != ValueLen {
		return Value{}, fmt.Errorf("%w: dedup entry of %d bytes", oncelog.ErrCorrupt, len(value))
	}
	v := Value{ID: binary.BigEndian.Uint64(value), Payload: binary.BigEndian.Uint64(value[8:])}
	// Callers take id 0 for an unknown key, and would store the event a second time.
	if v.ID == 0 {
		return Value{}, fmt.Errorf("%w: dedup entry without an id", oncelog.ErrCorrupt)
	}
	return v, nil
}
