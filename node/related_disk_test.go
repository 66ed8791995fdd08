package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/backup"
	"github.com/oncelog/oncelog/node/datadir"
)

// A restart would undo a change that isn't on disk, so the node must not confirm it.
func TestDismissAndUnfenceReportAFailedWrite(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		old := &restartable{t: t, c: testNode(t, "n1")}
		old.restart()
		t.Cleanup(func() { _ = old.Close() })
		old.c.HTTPAddr, old.c.RaftAddr, old.c.GossipAddr = old.Addr(), old.raftAddr(), old.GossipAddr()
		requireStored(t, old.Node, "before the backup")
		copied := backUp(t, old.Node)
		requireStored(t, old.Node, "after the backup")
		require.NoError(t, old.Close())

		restored := startRestored(t, copied)
		require.NoError(t, restored.service().SetRetention(t.Context(), oncelog.RetentionRule{MaxEvents: 1000}))
		old.restart()
		const change = "set the default retention rule to 1000 events"
		view := awaitLostChanges(t, old.Node, change)
		awaitLostChanges(t, restored.Node, change) // until the restored log knows that it yields, it accepts events
		awaitRefused(t, restored.Node)

		awaitJournal(t, old.Node)
		blockIdentityFile(t, old.c.DataDir)
		_, err := old.service().Dismiss(t.Context(), []string{view.LostChanges[0].ID})
		require.ErrorContains(t, err, "couldn't save the change")

		blockIdentityFile(t, restored.c.DataDir)
		_, err = restored.service().Unfence(t.Context(), true)
		require.ErrorContains(t, err, "couldn't save the change")
	})
}

// A restored log that looks unused yields to the old one. So it may only acknowledge an event once its
// identity file says that it's in use.
func TestARestoredLogAcknowledgesNothingAfterAFailedWrite(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		old := start(t, testNode(t, "n1"))
		requireStored(t, old, "before the backup")
		copied := backUp(t, old)
		require.NoError(t, old.Close())
		restored := startRestored(t, copied)

		blockIdentityFile(t, restored.c.DataDir)
		testenv.Eventually(t, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := restored.Publish(ctx, someEvent("after the restore"))
			require.Error(t, err)
			return errors.Is(err, oncelog.ErrOutcomeUnknown) && restored.group.Store.Progress().Unique == 2
		}, time.Minute, time.Millisecond)
	})
}

// startRestored starts a node from a backup. The node may fail during the test.
func startRestored(t *testing.T, from *backup.File) *restartable {
	t.Helper()
	n := &restartable{t: t, c: testNode(t, "n1")}
	_, err := from.Restore(n.c.DataDir, n.c.Name)
	require.NoError(t, err)
	n.restart()
	t.Cleanup(func() { _ = n.Close() })
	awaitReady(t, n.Node)
	awaitJournal(t, n.Node) // its creation writes the identity file too
	return n
}

// blockIdentityFile makes all later writes of a node's identity fail, even for root.
func blockIdentityFile(t *testing.T, dir string) {
	t.Helper()
	obstacle := filepath.Join(dir, datadir.IdentityFile+".new", "not empty")
	// A write in progress uses the same name for a moment.
	require.Eventually(t, func() bool { return os.MkdirAll(obstacle, 0o700) == nil }, time.Minute, time.Millisecond)
}
