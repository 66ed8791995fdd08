package node

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
)

// A restart would undo a change that isn't on disk, so the node must not confirm it.
func TestDismissAndUnfenceReportAFailedWrite(t *testing.T) {
	t.Parallel()
	old := &restartable{t: t, c: testNode(t, "n1")}
	old.restart()
	t.Cleanup(func() { _ = old.Close() })
	old.c.HTTPAddr, old.c.RaftAddr, old.c.GossipAddr = old.Addr(), old.raftAddr(), old.GossipAddr()
	requireStored(t, old.Node, "before the backup")
	copied := backUp(t, old.Node)
	requireStored(t, old.Node, "after the backup")
	require.NoError(t, old.Close())

	restored := &restartable{t: t, c: testNode(t, "n1")}
	_, err := copied.Restore(restored.c.DataDir, restored.c.Name)
	require.NoError(t, err)
	restored.restart()
	t.Cleanup(func() { _ = restored.Close() })
	awaitReady(t, restored.Node)
	require.NoError(t, restored.SetRetention(t.Context(), oncelog.RetentionRule{MaxEvents: 1000}))
	old.restart()
	view := awaitLostChanges(t, old.Node, "set the default retention rule to 1000 events")
	awaitRefused(t, restored.Node)

	blockIdentityFile(t, old.c.DataDir)
	_, err = old.Dismiss(t.Context(), []string{view.LostChanges[0].ID})
	require.ErrorContains(t, err, "couldn't save the change")

	blockIdentityFile(t, restored.c.DataDir)
	_, err = restored.Unfence(t.Context(), true)
	require.ErrorContains(t, err, "couldn't save the change")
}

// blockIdentityFile makes all later writes of a node's identity fail, even for root.
func blockIdentityFile(t *testing.T, dir string) {
	t.Helper()
	obstacle := filepath.Join(dir, datadir.IdentityFile+".new", "not empty")
	// A write in progress uses the same name for a moment.
	require.Eventually(t, func() bool { return os.MkdirAll(obstacle, 0o700) == nil }, time.Minute, time.Millisecond)
}
