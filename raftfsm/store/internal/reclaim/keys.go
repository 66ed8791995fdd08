package reclaim

import (
	"encoding/binary"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// KindQueue is the first byte of the queue's keys.
const KindQueue = 'p'

// In the keys that record this package's progress, one of these bytes follows [layout.KindMeta].
const (
	MetaCleaned = 'l'
	MetaEmptied = 'b'
	MetaShrunk  = 'r'
	MetaSwept   = 'p'
)

// ShrunkKey is the key of the last range of shrunk blocks: its first id and its end. The
// entry exists until the old blocks are freed.
func ShrunkKey() []byte { return []byte{layout.KindMeta, MetaShrunk} }

// CleanedKey is the key of [view.Horizon.RemovedBytes] as of the last complete call of clean. With that, a start knows
// whether cleaning is due, without reading an index. Earlier versions didn't update the number, which costs one
// needless cleaning at most.
func CleanedKey() []byte { return []byte{layout.KindMeta, MetaCleaned} }

// emptiedKey is the key of the id at which [Reclaimer.replaceEarlierEmptied] continues.
func emptiedKey() []byte { return []byte{layout.KindMeta, MetaEmptied} }

// SweptKey is the key of [view.Horizon.RemovedEvents] as of the last complete sweep.
func SweptKey() []byte { return []byte{layout.KindMeta, MetaSwept} }

// markKey is the key of a topic's last removed event as of the last complete sweep.
func markKey(topic uint32) []byte { return binary.BigEndian.AppendUint32(SweptKey(), topic) }
