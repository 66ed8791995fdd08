package store

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
)

// A reader with access to more than read.ManyTopics topics must still get all of their events.
func TestManyAllowedTopics(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := openStore(t, vfs.NewMem())
	for i := range read.ManyTopics + 10 {
		publish(t, s, event(fmt.Sprintf("open-%d", i), "x", `{}`), event(fmt.Sprintf("closed-%d", i), "x", `{}`))
		if i%100 != 0 && i < read.ManyTopics-2 {
			continue
		}
		q := oncelog.Query{Allowed: oncelog.TopicPatterns{"open*"}, After: 2 * uint64(i), Limit: 5}
		require.Len(t, collect(t, s, q), 1, "the newest topic")
		q.After, q.EventID = 0, "x"
		require.Len(t, collect(t, s, q), min(i+1, 5))
		q.EventID, q.Order, q.Limit = "", oncelog.ByTimeDescending, 0
		found := collect(t, s, q)
		require.Len(t, found, i+1)
		for _, r := range found {
			require.Contains(t, r.Topic, "open")
		}
	}
}

// BenchmarkAllowed reads a page with a token that has access to a part of many topics.
func BenchmarkAllowed(b *testing.B) {
	s := openStore(b, vfs.NewMem())
	const topics = 100_000
	for first := 0; first < topics; first += 10_000 {
		var events []*oncelog.Event
		for i := range 10_000 {
			events = append(events, event(fmt.Sprintf("topic-%06d", first+i), "x", `{}`))
		}
		publish(b, s, events...)
	}
	for _, pattern := range []string{"topic-000007", "topic-00000*", "topic-0*"} {
		b.Run(pattern, func(b *testing.B) {
			for b.Loop() {
				for _, err := range s.Events(b.Context(), oncelog.Query{Allowed: oncelog.TopicPatterns{pattern}, Limit: 1, After: 5}) {
					if err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}
