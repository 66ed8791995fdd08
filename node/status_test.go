package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/node/internal/membership"
)

// A snapshot first replaces the events. The members and tokens follow only after the old files are
// removed. If a node reported the new index with the old members, it would conclude that it was
// removed.
func TestTheStatusIsNotAheadOfTheMembers(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	awaitReady(t, n)
	told := make(chan membership.Status, 2)
	n.group.FSM.OnTokens(func(map[uint32][]byte) { told <- n.status() })
	shown := (<-told).Applied
	_, value, _, err := access.New(access.Settings{Name: "shop", Can: []access.Right{access.Read}, Topics: []string{"*"}, Expires: time.Now().Add(time.Hour)}, time.Now())
	require.NoError(t, err)
	_, err = n.tokens.Put(t.Context(), 1, value)
	require.NoError(t, err)
	during := <-told
	require.Less(t, during.Applied, n.group.Store.Applied().Index)
	require.GreaterOrEqual(t, during.Applied, shown)
	require.Eventually(t, func() bool { return n.status().Applied == n.group.Store.Applied().Index }, time.Minute, time.Millisecond)
}
