package store

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// oldStore returns a store with n events in three topics, stored in batches of 100. Their keys are
// only in the tables.
func oldStore(t *testing.T, n int) *Store {
	t.Helper()
	fs := vfs.NewMem()
	s := openStore(t, fs)
	for at := 0; at < n; at += 100 {
		publish(t, s, oldEvents(at, at+100)...)
	}
	require.NoError(t, s.Close())
	return openStore(t, fs)
}

func oldEvents(from, to int) []*oncelog.Event {
	var events []*oncelog.Event
	for i := from; i < to; i++ {
		events = append(events, event([]string{"a", "b", "c"}[i%3], fmt.Sprint("old", i), fmt.Sprintf(`{"n":%d}`, i)))
	}
	return events
}

// TestOldEventsInOrder publishes old events again in their original order. They must get their old
// ids, conflicts and new events between them must be recognized, and the cache must answer most
// lookups.
func TestOldEventsInOrder(t *testing.T) {
	t.Parallel()
	const old = 2_000
	s := oldStore(t, old)
	for at := 0; at < old; at += 50 {
		sent := oldEvents(at, at+50)
		sent[7].Payload = []byte(`{"n":"another"}`)
		sent = append(sent, event("a", fmt.Sprint("new", at), `{}`))
		got := publish(t, s, sent...)
		want := make([]Outcome, len(sent))
		for i := range want {
			want[i] = Outcome{ID: uint64(at + i + 1), Duplicate: true, Conflict: i == 7}
		}
		want[len(sent)-1] = Outcome{ID: uint64(old + at/50 + 1)}
		require.Equal(t, want, got.Outcomes)
	}
	known := 0
	for i, e := range oldEvents(0, old) {
		v, ok := s.keys.locality.find(newDedupKey(s.topicIDs[e.Topic], []byte(e.EventID)))
		if ok {
			require.Equal(t, uint64(i+1), v.id)
			known++
		}
	}
	require.Greater(t, known, old*9/10)
}

// TestOldEventsInNoOrder checks that lookups far from each other don't read any blocks.
func TestOldEventsInNoOrder(t *testing.T) {
	t.Parallel()
	const old = 4_000
	s := oldStore(t, old)
	for i := range localityMarks / 4 {
		at := i * 17 * localitySpan % old
		require.Equal(t, Outcome{ID: uint64(at + 1), Duplicate: true}, publish(t, s, oldEvents(at, at+1)...).Outcomes[0])
	}
	require.Empty(t, s.keys.locality.young)
}

// TestRandomLookUpsReadNoBlocks checks that random lookups rarely read blocks, even though a store
// of this size has few neighborhoods.
func TestRandomLookUpsReadNoBlocks(t *testing.T) {
	t.Parallel()
	const stored, asked = 200_000, 100_000
	r, random, read := new(localityCache), rand.New(rand.NewPCG(1, 2)), 0
	for range asked {
		if r.shouldRead(1 + random.Uint64N(stored)) {
			read++
		}
	}
	require.Less(t, read, asked/500)
}

// TestLocalityCacheIsBounded checks the number of cached events, and that unused events are
// dropped.
func TestLocalityCacheIsBounded(t *testing.T) {
	t.Parallel()
	r := new(localityCache)
	ids := map[string]uint32{"a": 0}
	key := func(id uint64) dedupKey { return newDedupKey(0, fmt.Append(nil, id)) }
	learn := func(first uint64, n int) {
		var all []rawRecord
		for i := range n {
			all = append(all, records(event("a", fmt.Sprint(first+uint64(i)), `{}`)))
		}
		value := make([]byte, blockLen(all))
		putBlock(value, 1, all)
		b, err := decodeBlock(first, value)
		require.NoError(t, err)
		r.add(b, ids)
	}
	const blocks, size = 40, 1_000
	for i := range blocks {
		learn(uint64(i*size+1), size)
		require.LessOrEqual(t, len(r.young)+len(r.old), localityKeys)
	}
	v, ok := r.find(key(blocks * size))
	require.True(t, ok)
	require.Equal(t, uint64(blocks*size), v.id)
	_, ok = r.find(key(1))
	require.False(t, ok, "the first block was forgotten")
	for range localityKeys {
		r.find(key(0))
	}
	require.Empty(t, r.young)
	require.Empty(t, r.old)
	_, ok = r.find(key(blocks * size))
	require.False(t, ok)

	learn(1, 1)
	for range 10 * localityCredit {
		_, ok = r.find(key(1))
		require.True(t, ok, "keys that are asked for stay cached")
		r.find(key(0))
	}
}

// TestSwapForgetsTheLocalityCache swaps in a state without the cached events.
func TestSwapForgetsTheLocalityCache(t *testing.T) {
	t.Parallel()
	s := oldStore(t, 200)
	publish(t, s, oldEvents(0, 200)...)
	require.NotEmpty(t, s.keys.locality.young)
	_, stream := sender(t)
	incoming, err := s.Receive(bytes.NewReader(stream))
	require.NoError(t, err)
	require.NoError(t, s.Swap(incoming))
	require.Empty(t, s.keys.locality.young)
	require.Equal(t, uint64(200), publish(t, s, oldEvents(0, 200)...).Count)
}
