package read

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view/viewtest"
)

// Looking up a topic takes a lock that commits need too.
func TestASelectorLearnsNewTopicsAfterItsCacheWasFull(t *testing.T) {
	t.Parallel()
	store := viewtest.New(t)
	s := selector{store: store, horizon: &view.Horizon{Last: 1}}
	for i := range ManyTopics {
		s.lastSkipped(fmt.Append(nil, "old", i))
	}
	takeTurns := func() {
		for range missesPerCache {
			s.lastSkipped([]byte("a"))
			s.lastSkipped([]byte("b"))
		}
	}
	takeTurns()
	store.TopicLookups = 0
	takeTurns()
	require.Zero(t, store.TopicLookups)
	require.LessOrEqual(t, len(s.skipThrough), ManyTopics)
}
