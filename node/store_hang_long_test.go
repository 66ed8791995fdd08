//go:build long

package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Someone stops a node while its store's disk hangs.
func TestADiskThatHangsKeepsNoNodeFromStopping(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		disk := new(barrier)
		c := testNode(t, "alone")
		c.store = func(o *store.Options) { o.FS = tablesBehind(disk) }
		n, err := New(c)
		require.NoError(t, err)
		_, err = n.PublishBatch(t.Context(), []oncelog.Event{someEvent("a")})
		require.NoError(t, err)
		disk.shut()
		require.ErrorContains(t, n.Close(), "the disk hangs")
		disk.open()
		awaitReleased(t, c.DataDir)
	})
}
