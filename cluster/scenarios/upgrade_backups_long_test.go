//go:build long

package scenarios

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/node"
)

// Version 0.6.0 is a case of its own, because it ignores some of the notes in a place.
func TestTwoVersionsShareAPlace(t *testing.T) {
	t.Parallel()
	for _, earlier := range []releases.Release{releases.BeforeParquet, releases.Last} {
		t.Run(earlier.Version, func(t *testing.T) { requireSharedPlace(t, earlier.Build(t)) })
	}
}

// requireSharedPlace has both versions restore what the release has written, what both have written during a rolling
// upgrade, and what this version adds after a restore.
func requireSharedPlace(t *testing.T, released string) {
	t.Helper()
	this, dir := nodetest.Program(t), t.TempDir()
	config := filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "backup-to = %q\nbackup-every = \"100ms\"", dir), 0o600))
	start := func(program, in string, nodes int) *cluster.Cluster {
		c, err := cluster.StartProcesses(t.Context(), program, cluster.Options{Nodes: nodes, Timeout: rig.Patience, Dir: in, Config: config})
		require.NoError(t, err)
		nodetest.CloseLater(t, c)
		return c
	}
	requireBothRestore := func(c *cluster.Cluster, id string) {
		log := c.Nodes()[0].Client()
		receipt, err := log.Publish(t.Context(), oncelog.Event{Topic: "t", EventID: id, Source: "test", Timestamp: time.Now(), Payload: []byte("{}")})
		require.NoError(t, err)
		awaitBackup(t, c, "the event to be copied", func(b *oncelog.BackupStatus) bool { return b.CopiedThrough >= receipt.ID })
		want, err := log.Stats(t.Context(), oncelog.Linearizable)
		require.NoError(t, err)
		for _, program := range []string{this, released} {
			require.Equal(t, want.Digest, restoreWith(t, program, dir, t.TempDir()).Digest, "%s, by %s", id, program)
		}
	}

	c := start(released, t.TempDir(), 3)
	requireBothRestore(c, "before the upgrade")
	for _, n := range c.Nodes() {
		require.NoError(t, n.Stop(t.Context()))
		rig.Spec(n).Binary = this
		require.NoError(t, n.Start())
		require.NoError(t, c.WaitReady(t.Context()))
		requireBothRestore(c, "after upgrading "+n.Name())
	}
	require.NoError(t, c.Close())
	moved := t.TempDir()
	restoreWith(t, this, dir, filepath.Join(moved, "n1"))
	requireBothRestore(start(this, moved, 1), "after a restore")
}

// restoreWith has a program restore the backups in a place into a data directory.
func restoreWith(t *testing.T, program, from, into string) (r node.Restored) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program,
		"backup", "restore", "--from", from, "--data-dir", into, "--name", "n1", "--output", "json").Output()
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(out, &r))
	return r
}

// awaitBackup waits until the first node reports backups that meet a condition, without a warning.
func awaitBackup(t *testing.T, c *cluster.Cluster, what string, isMet func(*oncelog.BackupStatus) bool) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), what, func(ctx context.Context) error {
		view, err := c.Nodes()[0].Client().Cluster(ctx)
		if err == nil && (view.Backup == nil || !isMet(view.Backup) || view.Backup.Warning != "") {
			return fmt.Errorf("%+v", view.Backup)
		}
		return err
	}))
}
