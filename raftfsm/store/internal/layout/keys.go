package layout

import (
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog"
)

// The keys of blocks, of the time index and of the topic index begin with these bytes.
const (
	KindBlock = 'b'
	KindTime  = 'o'
	KindTopic = 't'
)

// The keys of metadata begin with KindMeta. In the key of an anchor, MetaAnchor follows.
const (
	KindMeta   = 'm'
	MetaAnchor = 'a'
)

// The lengths of keys and values.
const (
	BlockKeyLen   = 1 + 8
	TopicKeyLen   = 1 + 4 + 8
	TopicValueLen = 4 + 4 + 8 + 8
	TimeKeyLen    = 1 + 1 + 8 + 8
	TimeValueLen  = 8
)

// BlockKey returns the key of the block that begins with the id first.
func BlockKey(first uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{KindBlock}, first)
}

// ParseBlockKey is the inverse of [BlockKey].
func ParseBlockKey(key []byte) (first uint64, err error) {
	if len(key) != BlockKeyLen || key[0] != KindBlock {
		return 0, fmt.Errorf("%w: key %x of a block", oncelog.ErrCorrupt, key)
	}
	return binary.BigEndian.Uint64(key[1:]), nil
}

// AnchorKey returns the key of the [Chain] before the block that begins with the id first.
func AnchorKey(first uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{KindMeta, MetaAnchor}, first)
}

// ParseAnchorKey is the inverse of [AnchorKey].
func ParseAnchorKey(key []byte) (first uint64, err error) {
	if len(key) != 1+1+8 || key[0] != KindMeta || key[1] != MetaAnchor {
		return 0, fmt.Errorf("%w: key %x of an anchor", oncelog.ErrCorrupt, key)
	}
	return binary.BigEndian.Uint64(key[2:]), nil
}

// PutTopicKey writes the result of [TopicKey] into dst.
func PutTopicKey(dst []byte, topic uint32, first uint64) {
	dst[0] = KindTopic
	binary.BigEndian.PutUint32(dst[1:], topic)
	binary.BigEndian.PutUint64(dst[5:], first)
}

// TopicKey returns the key of a topic's entry for the block that begins with the id first.
func TopicKey(topic uint32, first uint64) []byte {
	key := make([]byte, TopicKeyLen)
	PutTopicKey(key, topic, first)
	return key
}

// ParseTopicKey is the inverse of [TopicKey].
func ParseTopicKey(key []byte) (topic uint32, first uint64, err error) {
	if len(key) != TopicKeyLen || key[0] != KindTopic {
		return 0, 0, fmt.Errorf("%w: key %x of a topic index entry", oncelog.ErrCorrupt, key)
	}
	return binary.BigEndian.Uint32(key[1:]), binary.BigEndian.Uint64(key[5:]), nil
}

// KeyAfter returns the first key after all keys of a kind.
func KeyAfter(kind byte) []byte { return []byte{kind + 1} }

// KeysOf returns the options for iterating over the keys of a kind.
func KeysOf(kind byte) *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: []byte{kind}, UpperBound: KeyAfter(kind)}
}
