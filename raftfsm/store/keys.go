package store

import (
	"encoding/binary"

	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
)

// Each key begins with one of these bytes.
const (
	kindAllowance = 'a'
	kindBlock     = layout.KindBlock
	kindDedup     = dedup.Kind
	kindErased    = 'e'
	kindHold      = 'h'
	kindHeld      = 'l'
	kindMeta      = layout.KindMeta
	kindTime      = layout.KindTime
	kindPurge     = reclaim.KindQueue
	kindSpan      = 'q'
	kindRow       = 'r'
	kindMonth     = 's'
	kindTopic     = layout.KindTopic
	kindDue       = 'u'
	kindReason    = 'v'
	kindPostponed = 'w'
)

// In a metadata key, one of these bytes follows kindMeta.
const (
	metaAnchor       = layout.MetaAnchor
	metaApplied      = 's'
	metaChanges      = 'v'
	metaCleaned      = reclaim.MetaCleaned
	metaCounts       = 'c'
	metaDefinition   = 'd'
	metaEras         = 'g'
	metaEmptied      = reclaim.MetaEmptied
	metaNextRound    = 'y'
	metaRetried      = 'e'
	metaScopes       = 'z'
	metaShrunk       = reclaim.MetaShrunk
	metaSwept        = reclaim.MetaSwept
	metaThresholds   = 'n'
	metaTopic        = 't'
	metaUnseenTimes  = 'u'
	metaRemovedEnd   = 'o'
	metaRemovedTimes = 'w'
	metaNamed        = 'x'
)

const topicMetaKeyLen = 1 + 1 + 4

// nextRoundKey is the key of [Store.NextRound], in milliseconds.
func nextRoundKey() []byte { return []byte{kindMeta, metaNextRound} }

func appliedStateKey() []byte { return []byte{kindMeta, metaApplied} }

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
