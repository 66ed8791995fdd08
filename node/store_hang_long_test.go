//go:build long

package node

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Someone stops a node while its store's disk hangs.
func TestADiskThatHangsKeepsNoNodeFromStopping(t *testing.T) {
	t.Parallel()
	disk := &stuckTables{hold: make(chan struct{})}
	c := testNode(t, "alone")
	c.store = func(o *store.Options) { o.FS = errorfs.Wrap(vfs.Default, disk) }
	n, err := New(c)
	require.NoError(t, err)
	_, err = n.PublishBatch(t.Context(), []oncelog.Event{someEvent("a")})
	require.NoError(t, err)
	disk.stuck.Store(true)
	require.ErrorContains(t, n.Close(), "the disk hangs")
	close(disk.hold)
	awaitReleased(t, c.DataDir)
}
