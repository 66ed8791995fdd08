package store

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// TestAwaitAnswers uses a context that has already ended, so Await never waits.
func TestAwaitAnswers(t *testing.T) {
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	publish(t, s, event("a", "1", `{}`), event("b", "1", `{}`), event("a", "2", `{}`))
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, c := range []struct {
		topics []string
		after  uint64
		found  bool
	}{
		{nil, 2, true},
		{nil, 3, false},
		{[]string{"a"}, 2, true},
		{[]string{"b"}, 1, true},
		{[]string{"b"}, 2, false},
		{[]string{"b", "a"}, 2, true},
		{[]string{"c"}, 0, false},
	} {
		last, found := s.Await(ended, c.topics, c.after)
		require.Equal(t, uint64(3), last)
		require.Equal(t, c.found, found, "%+v", c)
	}
}

// TestReadersAreWoken tests readers of one topic, of several topics, of more than sleeperTopics
// topics, and of all topics. The readers don't poll, so a reader that isn't woken would wait until
// its context ends.
func TestReadersAreWoken(t *testing.T) {
	t.Parallel()
	const events = 300
	s := openStore(t, vfs.NewMem())
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	many := []string{"a", "b"}
	for i := range sleeperTopics {
		many = append(many, fmt.Sprint("none", i))
	}
	var readers sync.WaitGroup
	for _, topics := range [][]string{{"a"}, {"b"}, {"a", "b"}, {"a", "a"}, many, nil} {
		for range 5 {
			readers.Go(func() {
				// The last commit has an event of each topic.
				for after := uint64(0); after < events+2; {
					last, found := s.Await(ctx, topics, after)
					if !found {
						t.Errorf("the reader of %v was not woken after event %d", topics, after)
						return
					}
					after = last
				}
			})
		}
	}
	for i := range events {
		publish(t, s, event([]string{"a", "b"}[rand.IntN(2)], fmt.Sprint(i), `{}`))
	}
	publish(t, s, event("a", "last", `{}`), event("b", "last", `{}`))
	readers.Wait()
	require.Empty(t, s.sleepers.byTopic)
}

func TestASnapshotWakesReaders(t *testing.T) {
	t.Parallel()
	state, stream := sender(t)
	s := openStore(t, vfs.NewMem())
	incoming, err := s.Receive(t.Context(), bytes.NewReader(stream))
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	woken := make(chan uint64)
	go func() {
		last, _ := s.Await(ctx, []string{"b"}, 0)
		woken <- last
	}()
	require.Eventually(t, func() bool {
		s.sleepers.mu.Lock()
		defer s.sleepers.mu.Unlock()
		return len(s.sleepers.byTopic) > 0
	}, time.Minute, time.Millisecond)
	require.NoError(t, s.Swap(incoming))
	require.Equal(t, state.Unique, <-woken)
	require.Len(t, collect(t, s, oncelog.Query{Topics: []string{"b"}}), 30)
	require.NoError(t, ctx.Err(), "it was woken, and not by the end of its time")
}
