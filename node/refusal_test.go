package node

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A restored log that has stored nothing yields when the old machine returns.
func TestALiveStreamEndsWhenItsLogIsFenced(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		old := &restartable{t: t, c: testNode(t, "n1")}
		old.restart()
		t.Cleanup(func() { require.NoError(t, old.Close()) })
		old.c.HTTPAddr, old.c.RaftAddr, old.c.GossipAddr = old.Addr(), old.raftAddr(), old.GossipAddr()
		requireStored(t, old.Node, "before the backup")
		copied := backUp(t, old.Node)
		requireStored(t, old.Node, "after the backup")
		require.NoError(t, old.Close())

		c := testNode(t, "n1")
		_, err := copied.Restore(c.DataDir, c.Name)
		require.NoError(t, err)
		restored := start(t, c)
		awaitReady(t, restored)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+restored.Addr()+"/events", http.NoBody)
		require.NoError(t, err)
		r.Header.Set("Accept", "text/event-stream")
		res, err := httpClientOf(restored).Do(r)
		require.NoError(t, err)
		defer func() { require.NoError(t, res.Body.Close()) }()

		old.restart()
		text, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.Regexp(t, `(?s)event: live\n.*event: unavailable\n.*"status":503`, string(text))
	})
}
