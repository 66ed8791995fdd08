package store

import (
	"encoding/binary"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// Each key begins with one of these bytes.
const (
	kindAllowance = 'a'
	kindBlock     = layout.KindBlock
	kindDedup     = dedup.Kind
	kindErased    = 'e'
	kindHold      = 'h'
	kindHeld      = 'l'
	kindMeta      = 'm'
	kindTime      = layout.KindTime
	kindPurge     = 'p'
	kindSpan      = 'q'
	kindRow       = 'r'
	kindMonth     = 's'
	kindTopic     = layout.KindTopic
)

// In a metadata key, one of these bytes follows kindMeta.
const (
	metaAnchor       = 'a'
	metaApplied      = 's'
	metaChanges      = 'v'
	metaCleaned      = 'l'
	metaCounts       = 'c'
	metaDefinition   = 'd'
	metaEras         = 'g'
	metaEmptied      = 'b'
	metaNextRound    = 'y'
	metaRetried      = 'e'
	metaScopes       = 'z'
	metaShrunk       = 'r'
	metaSwept        = 'p'
	metaThresholds   = 'n'
	metaTopic        = 't'
	metaUnseenTimes  = 'u'
	metaRemovedTimes = 'w'
	metaNamed        = 'x'
)

const (
	anchorKeyLen    = 1 + 1 + 8
	topicMetaKeyLen = 1 + 1 + 4
)

// shrunkKey is the key of the last range in which blocks were shrunk: its first id and its end. The
// entry exists until the old blocks are freed.
func shrunkKey() []byte { return []byte{kindMeta, metaShrunk} }

// cleanedKey is the key of [view.Horizon.RemovedBytes] as of the last complete call of clean. With that, a start knows
// whether cleaning is due, without reading an index. Earlier versions didn't update the number, which costs one
// needless cleaning at most.
func cleanedKey() []byte { return []byte{kindMeta, metaCleaned} }

// emptiedKey is the key of the id at which [Store.replaceEarlierEmptied] continues.
func emptiedKey() []byte { return []byte{kindMeta, metaEmptied} }

// sweptKey is the key of [view.Horizon.RemovedEvents] as of the last complete sweep.
func sweptKey() []byte { return []byte{kindMeta, metaSwept} }

// markKey is the key of a topic's last removed event as of the last complete sweep.
func markKey(topic uint32) []byte { return binary.BigEndian.AppendUint32(sweptKey(), topic) }

// nextRoundKey is the key of [Store.NextRound], in milliseconds.
func nextRoundKey() []byte { return []byte{kindMeta, metaNextRound} }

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
