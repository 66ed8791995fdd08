package store

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/offheap"
)

// Each key begins with one of these bytes.
const (
	kindAllowance = 'a'
	kindBlock     = 'b'
	kindDedup     = 'd'
	kindErased    = 'e'
	kindHold      = 'h'
	kindHeld      = 'l'
	kindMeta      = 'm'
	kindTime      = 'o'
	kindPurge     = 'p'
	kindSpan      = 'q'
	kindRow       = 'r'
	kindMonth     = 's'
	kindTopic     = 't'
)

// In a metadata key, one of these bytes follows kindMeta.
const (
	metaAnchor       = 'a'
	metaApplied      = 's'
	metaCleaned      = 'l'
	metaCounts       = 'c'
	metaDefinition   = 'd'
	metaRetried      = 'e'
	metaScopes       = 'z'
	metaShrunk       = 'r'
	metaTopic        = 't'
	metaRemovedTimes = 'w'
	metaNamed        = 'x'
)

const (
	blockKeyLen   = 1 + 8
	dedupKeyLen   = 1 + 4 + 16
	dedupValueLen = 8 + 8
	topicKeyLen   = 1 + 4 + 8
	topicValueLen = 4 + 4 + 8 + 8
	timeKeyLen    = 1 + 1 + 8 + 8
	timeValueLen  = 8

	anchorKeyLen    = 1 + 1 + 8
	topicMetaKeyLen = 1 + 1 + 4
)

func blockKey(first uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{kindBlock}, first)
}

func parseBlockKey(key []byte) (first uint64, err error) {
	if len(key) != blockKeyLen || key[0] != kindBlock {
		return 0, fmt.Errorf("%w: key %x of a block", oncelog.ErrCorrupt, key)
	}
	return binary.BigEndian.Uint64(key[1:]), nil
}

func putTopicKey(dst []byte, topic uint32, first uint64) {
	dst[0] = kindTopic
	binary.BigEndian.PutUint32(dst[1:], topic)
	binary.BigEndian.PutUint64(dst[5:], first)
}

func topicKey(topic uint32, first uint64) []byte {
	key := make([]byte, topicKeyLen)
	putTopicKey(key, topic, first)
	return key
}

func parseTopicKey(key []byte) (topic uint32, first uint64, err error) {
	if len(key) != topicKeyLen || key[0] != kindTopic {
		return 0, 0, fmt.Errorf("%w: key %x of a topic index entry", oncelog.ErrCorrupt, key)
	}
	return binary.BigEndian.Uint32(key[1:]), binary.BigEndian.Uint64(key[5:]), nil
}

// shrunkKey is the key of the last range in which blocks were shrunk: its first id and its end. The
// entry exists until the old blocks are freed.
func shrunkKey() []byte { return []byte{kindMeta, metaShrunk} }

// cleanedKey is the key of what [generation.cleanedBytes] returns.
func cleanedKey() []byte { return []byte{kindMeta, metaCleaned} }

func appliedStateKey() []byte { return []byte{kindMeta, metaApplied} }

func anchorKey(first uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{kindMeta, metaAnchor}, first)
}

func parseAnchorKey(key []byte) (first uint64, err error) {
	if len(key) != anchorKeyLen || key[0] != kindMeta || key[1] != metaAnchor {
		return 0, fmt.Errorf("%w: key %x of an anchor", oncelog.ErrCorrupt, key)
	}
	return binary.BigEndian.Uint64(key[2:]), nil
}

func topicMetaKey(topic uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte{kindMeta, metaTopic}, topic)
}

// parseTopicMetaKey returns the topic of a topic's metadata key. ok is false for any other key.
func parseTopicMetaKey(key []byte) (topic uint32, ok bool) {
	if len(key) != topicMetaKeyLen || key[0] != kindMeta || key[1] != metaTopic {
		return 0, false
	}
	return binary.BigEndian.Uint32(key[2:]), true
}

func namedKey(name string) []byte { return append([]byte{kindMeta, metaNamed}, name...) }

// after returns the first key after all keys of a kind.
func after(kind byte) []byte { return []byte{kind + 1} }

// dedupKey identifies an event by its topic and 128 bits of the SHA-256 of its event_id. It
// consists of integers because they are faster to compare and hash than bytes.
type dedupKey struct {
	topic  uint32
	hi, lo uint64
}

func newDedupKey(topic uint32, eventID []byte) dedupKey {
	digest := sha256.Sum256(eventID)
	return dedupKey{
		topic: topic,
		hi:    binary.BigEndian.Uint64(digest[:]),
		lo:    binary.BigEndian.Uint64(digest[8:]),
	}
}

// hash returns the key as a filter takes it. The same event_id may occur in many topics, and multiplying the topic
// by an odd constant selects a different word for each of them.
func (k dedupKey) hash() offheap.Hash {
	return offheap.Hash{Hi: k.hi + uint64(k.topic)*0x9e3779b97f4a7c15, Lo: k.lo}
}

// compare sorts keys like their encoding.
func (k dedupKey) compare(other dedupKey) int {
	if k.topic != other.topic {
		return cmp.Compare(k.topic, other.topic)
	}
	if k.hi != other.hi {
		return cmp.Compare(k.hi, other.hi)
	}
	return cmp.Compare(k.lo, other.lo)
}

func (k dedupKey) put(dst []byte) {
	dst[0] = kindDedup
	binary.BigEndian.PutUint32(dst[1:], k.topic)
	binary.BigEndian.PutUint64(dst[5:], k.hi)
	binary.BigEndian.PutUint64(dst[13:], k.lo)
}

func (k dedupKey) encode() (key [dedupKeyLen]byte) {
	k.put(key[:])
	return key
}

// parseDedupKey decodes what put encodes.
func parseDedupKey(key []byte) (dedupKey, error) {
	if len(key) != dedupKeyLen || key[0] != kindDedup {
		return dedupKey{}, fmt.Errorf("%w: key %x of a dedup entry", oncelog.ErrCorrupt, key)
	}
	return dedupKey{
		topic: binary.BigEndian.Uint32(key[1:]),
		hi:    binary.BigEndian.Uint64(key[5:]),
		lo:    binary.BigEndian.Uint64(key[13:]),
	}, nil
}

// stored is the value of a key in the dedup index: the event's id and the first 8 bytes of its
// payload's SHA-256. If the id is 0, there's no such event. The key of a refused event has a mark in
// place of the id, see [refusedBit].
type stored struct {
	id      uint64
	payload uint64
}

func (v stored) put(dst []byte) {
	binary.BigEndian.PutUint64(dst, v.id)
	binary.BigEndian.PutUint64(dst[8:], v.payload)
}

func parseStored(value []byte) (stored, error) {
	if len(value) != dedupValueLen {
		return stored{}, fmt.Errorf("%w: dedup entry of %d bytes", oncelog.ErrCorrupt, len(value))
	}
	v := stored{id: binary.BigEndian.Uint64(value), payload: binary.BigEndian.Uint64(value[8:])}
	// Callers take id 0 for an unknown key, and would store the event a second time.
	if v.id == 0 {
		return stored{}, fmt.Errorf("%w: dedup entry without an id", oncelog.ErrCorrupt)
	}
	return v, nil
}
