package store

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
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
	known, cached := 0, s.keys.Inspect().Neighbors
	for i, e := range oldEvents(0, old) {
		v, ok := cached[dedup.NewKey(s.topicIDs[e.Topic], []byte(e.EventID))]
		if ok {
			require.Equal(t, uint64(i+1), v.ID)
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
	for i := range 16 {
		at := i * 17 * 64 % old // a neighborhood has 64 ids
		require.Equal(t, Outcome{ID: uint64(at + 1), Duplicate: true}, publish(t, s, oldEvents(at, at+1)...).Outcomes[0])
	}
	require.Empty(t, s.keys.Inspect().Neighbors)
}

// TestSwapForgetsTheLocalityCache swaps in a state without the cached events.
func TestSwapForgetsTheLocalityCache(t *testing.T) {
	t.Parallel()
	s := oldStore(t, 200)
	publish(t, s, oldEvents(0, 200)...)
	require.NotEmpty(t, s.keys.Inspect().Neighbors)
	_, stream := sender(t)
	incoming, err := s.Receive(t.Context(), bytes.NewReader(stream))
	require.NoError(t, err)
	require.NoError(t, s.Swap(incoming))
	require.Empty(t, s.keys.Inspect().Neighbors)
	require.Equal(t, uint64(200), publish(t, s, oldEvents(0, 200)...).Count)
}
