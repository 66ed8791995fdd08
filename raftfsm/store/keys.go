package store

import (
	"encoding/binary"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
)

// Each key begins with one of these bytes.
const (
	kindAllowance = 'a'
	kindBlock     = 'b'
	kindDedup     = dedup.Kind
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
	metaEras         = 'g'
	metaEmptied      = 'b'
	metaRetried      = 'e'
	metaScopes       = 'z'
	metaShrunk       = 'r'
	metaThresholds   = 'n'
	metaTopic        = 't'
	metaUnseenTimes  = 'u'
	metaRemovedTimes = 'w'
	metaNamed        = 'x'
)

const (
	blockKeyLen   = 1 + 8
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

// cleanedKey is the key of [horizon.removedBytes] as of the last complete call of clean. With that, a start knows
// whether cleaning is due, without reading an index. Earlier versions don't update the number, which costs one
// needless cleaning at most.
func cleanedKey() []byte { return []byte{kindMeta, metaCleaned} }

// emptiedKey is the key of the id at which [Store.replaceEarlierEmptied] continues.
func emptiedKey() []byte { return []byte{kindMeta, metaEmptied} }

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
