package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// FuzzKeys checks that the parsers accept only keys that the encoders create, and that each key is
// accepted as only one kind.
func FuzzKeys(f *testing.F) {
	f.Add([]byte{})
	f.Add(layout.BlockKey(1))
	f.Add(layout.BlockKey(1<<64 - 1))
	f.Add(layout.TopicKey(2, 3))
	f.Add(topicMetaKey(4))
	f.Add(layout.AnchorKey(5))
	f.Add(layout.TimeKey(0, 6, 7))
	f.Add(appliedStateKey())
	f.Add(namedKey("machine"))
	f.Add(dedupBytes(dedup.NewKey(5, []byte("event"))))
	f.Add(append(layout.BlockKey(1), 0))
	f.Fuzz(func(t *testing.T, key []byte) {
		taken := 0
		if first, err := layout.ParseBlockKey(key); err == nil {
			taken++
			require.Equal(t, key, layout.BlockKey(first))
		} else {
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
		}
		if topic, first, err := layout.ParseTopicKey(key); err == nil {
			taken++
			require.Equal(t, key, layout.TopicKey(topic, first))
		} else {
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
		}
		if k, err := dedup.ParseKey(key); err == nil {
			taken++
			require.Equal(t, key, dedupBytes(k))
		} else {
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
		}
		if e, err := layout.ParseTimeEntry(key, bytes.Repeat([]byte{0xff}, layout.TimeValueLen)); err == nil {
			taken++
			require.Equal(t, key, layout.TimeKey(e.Class(), e.Least, e.First))
		} else {
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
		}
		if topic, ok := parseTopicMetaKey(key); ok {
			taken++
			require.Equal(t, key, topicMetaKey(topic))
		}
		require.LessOrEqual(t, taken, 1)
	})
}

// FuzzKeyOrder checks that encoded keys have the same order as the values in them.
func FuzzKeyOrder(f *testing.F) {
	f.Add(uint32(1), uint64(2), uint64(3), uint32(1), uint64(2), uint64(4))
	f.Add(uint32(255), uint64(0), uint64(0), uint32(256), uint64(0), uint64(0))
	f.Fuzz(func(t *testing.T, topicA uint32, a, loA uint64, topicB uint32, b, loB uint64) {
		x, y := dedup.Key{Topic: topicA, Hi: a, Lo: loA}, dedup.Key{Topic: topicB, Hi: b, Lo: loB}
		require.Equal(t, x.Compare(y), bytes.Compare(dedupBytes(x), dedupBytes(y)))
		require.Equal(t, x.Compare(dedup.Key{Topic: topicA, Hi: b, Lo: 0}), bytes.Compare(dedupBytes(x), dedupBytes(dedup.Key{Topic: topicA, Hi: b, Lo: 0})))
		require.Equal(t, a < b, bytes.Compare(layout.BlockKey(a), layout.BlockKey(b)) < 0)
		require.Equal(t, a < b, bytes.Compare(layout.TopicKey(topicA, a), layout.TopicKey(topicA, b)) < 0)
	})
}

func dedupBytes(k dedup.Key) []byte {
	key := make([]byte, dedup.KeyLen)
	k.Put(key)
	return key
}
