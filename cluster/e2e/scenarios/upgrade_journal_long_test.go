//go:build long

package scenarios

import (
	"context"
	"crypto/sha256"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/testenv"
)

// awaitJournals waits until each node has created its journal.
func awaitJournals(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	testenv.Eventually(t, func() bool {
		err := poll.Each(c.Nodes(), func(n *cluster.Node) error {
			_, err := os.Stat(filepath.Join(n.Dir(), raftlog.JournalFile))
			return err
		})
		return err == nil
	}, 10*time.Minute, 100*time.Millisecond, "all nodes have a journal")
}

// TestRollingUpgrade goes back before the journals have started. This test waits for them.
func TestRollingUpgradeAndBackWithJournals(t *testing.T) {
	t.Parallel()
	earlier := releases.BeforeJournal.Build(t)
	c := rig.Start(t, earlier, cluster.Options{})
	begun := time.Now()
	replaceUnderLoad(t, c, nodetest.Program(t))
	awaitJournals(t, c)
	require.Greater(t, time.Since(begun), time.Minute, "until then, even a crash leaves nothing to drain")
	replaceUnderLoad(t, c, earlier)
}

// All nodes crash under load, so their newest events are only in the journals. Version 0.7.0 must not run
// without those events, and must have them all after the manual's command.
func TestGoingBackAfterACrash(t *testing.T) {
	t.Parallel()
	this, earlier, c := nodetest.Program(t), releases.BeforeJournal.Build(t), rig.Processes(t)
	awaitJournals(t, c)
	tr := newTrial(t, c, steady)
	report := tr.run(t, func(ctx context.Context) {
		require.NoError(t, tr.meter.WaitAcked(ctx, 1000))
		require.NoError(t, c.Kill())
		for _, n := range c.Nodes() {
			before := hashesOf(t, n.Dir())
			said, err := exec.CommandContext(ctx, earlier, "serve", "--name", n.Name(), "--data-dir", n.Dir(),
				"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0").CombinedOutput()
			require.Error(t, err)
			require.Contains(t, string(said), "node.json has version 2")
			require.Equal(t, before, hashesOf(t, n.Dir()))

			said, err = exec.CommandContext(ctx, this, "drain-journal", "--data-dir", n.Dir()).CombinedOutput()
			require.NoError(t, err, "%s", said)
			require.Equal(t, "drained the journal in "+n.Dir()+"\n", string(said))
			said, err = exec.CommandContext(ctx, earlier, "verify", "--data-dir", n.Dir()).CombinedOutput()
			require.NoError(t, err, "%s", said)
			rig.Spec(n).Binary = earlier
		}
		require.NoError(t, c.Start(ctx))
		require.NoError(t, tr.meter.WaitAcked(ctx, tr.meter.Acked()+500))
	})
	tr.verify(t, report)
}

// hashesOf returns the hash of each file below a directory, by its path.
func hashesOf(t *testing.T, dir string) map[string][sha256.Size]byte {
	t.Helper()
	hashes := make(map[string][sha256.Size]byte)
	require.NoError(t, rig.WalkFiles(dir, func(path string, _ fs.DirEntry) error {
		content, err := os.ReadFile(path)
		hashes[path] = sha256.Sum256(content)
		return err
	}))
	return hashes
}
