package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/place"
)

// Replicas have lost all their disks. As docs/embedding.md says, one extra replica restores the log, and stops once
// the others have copied it.
func TestReplicasWithoutLastingDisksAreRestored(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		to := place.Directory(t.TempDir())
		addrs := []string{"127.0.0.1:7946", "127.0.0.2:7946", "127.0.0.3:7946", "127.0.0.4:7946"}
		replica := func(name string, at int, join []string) Config {
			c := testNode(t, name, join...)
			c.GossipAddr, c.BootstrapExpect, c.MaxVoters = addrs[at], 3, 5
			c.BackupTo, c.BackupEvery = to, time.Second
			return c
		}
		startThree := func(generation string, join []string) (nodes []*Node) {
			for i := range 3 {
				n, err := New(replica(fmt.Sprint(generation, i), i, join))
				require.NoError(t, err)
				t.Cleanup(func() { _ = n.Crash() })
				nodes = append(nodes, n)
			}
			return nodes
		}
		crash := func(nodes []*Node) {
			for _, n := range nodes {
				_ = n.Crash() // one may have failed already
			}
		}

		old := startThree("old", addrs[:3])
		awaitReady(t, old...)
		publishNew(t, old[0], "a")
		awaitCopied(t, old[0])
		crash(old)

		empty := startThree("empty", addrs[:3])
		time.Sleep(10 * time.Second)
		for _, n := range empty {
			require.Equal(t, uuid.Nil, n.dir.Identity().ClusterID, "an empty log would hide the backups")
		}
		crash(empty)

		c := replica("restore", 3, addrs)
		_, err := Restore(t.Context(), RestoreConfig{From: to, DataDir: c.DataDir, Name: c.Name})
		require.NoError(t, err)
		restored := startAlone(t, c)
		nodes := startThree("new", addrs)
		awaitReady(t, nodes...)
		require.NoError(t, restored.Close())

		awaitStatus(t, nodes[0], hasVoters(3))
		retried, err := nodes[0].Publish(t.Context(), someEvent("a"))
		require.NoError(t, err)
		require.Equal(t, oncelog.Duplicate, retried.Status)
		publishNew(t, nodes[0], "b")
		require.Equal(t, awaitCopied(t, nodes[0]), stateOf(restoreLatest(t, to)), "the backups continue")
	})
}
