package membership

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// This node was a member at index 10. Another node that has applied less, for example after a
// crash, may still have a configuration from before this node was added.
func TestOnlyALaterConfigurationSaysWhoWasRemoved(t *testing.T) {
	t.Parallel()
	self, other := uuid.New(), uuid.New()
	for name, test := range map[string]struct {
		status Status
		want   bool
	}{
		"applied less":     {Status{Applied: 9, Members: []uuid.UUID{other}}, false},
		"applied the same": {Status{Applied: 10, Members: []uuid.UUID{other}}, true},
		"applied more":     {Status{Applied: 11, Members: []uuid.UUID{other}}, true},
		"has this node":    {Status{Applied: 11, Members: []uuid.UUID{other, self}}, false},
		"no configuration": {Status{Applied: 11}, false},
		"an empty store":   {Status{}, false},
	} {
		require.Equal(t, test.want, test.status.hasRemoved(self, 10), name)
	}
}

func TestTheListsOfASilentNodeExpire(t *testing.T) {
	t.Parallel()
	last := time.Unix(1e9, 0)
	a := Answer{At: last, Status: Status{
		Rejections:  []oncelog.Rejection{{By: "new", At: last}, {By: "old", At: last.Add(-23 * time.Hour)}},
		SlowQueries: []oncelog.SlowQuery{{Running: true, At: last}},
	}}
	rejections, queries := a.recentLists(last.Add(2 * time.Hour))
	require.Equal(t, a.Rejections[:1], rejections)
	require.Equal(t, []oncelog.SlowQuery{{At: last}}, queries)
	rejections, queries = a.recentLists(last.Add(time.Second))
	require.Len(t, rejections, 2)
	require.True(t, queries[0].Running)
	rejections, queries = a.recentLists(last.Add(25 * time.Hour))
	require.Empty(t, rejections)
	require.Empty(t, queries)
}
