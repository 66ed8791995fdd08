//go:build long

package scenarios

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node"
)

// Both versions restore what the last release has written, what both have written during a rolling upgrade, and what
// this version adds after a restore.
func TestTwoVersionsShareAPlace(t *testing.T) {
	t.Parallel()
	this, released, dir := nodetest.Program(t), releases.Last.Build(t), t.TempDir()
	requireBothRestore := func(c *cluster.Cluster, id string) {
		log := c.Nodes()[0].Client()
		publishAndCopy(t, c, id)
		want, err := log.Stats(t.Context(), oncelog.Linearizable)
		require.NoError(t, err)
		for _, program := range []string{this, released} {
			require.Equal(t, want.Digest, restoreWith(t, program, dir, t.TempDir()).Digest, "%s, by %s", id, program)
		}
	}

	c := startBackedUp(t, released, t.TempDir(), dir, 3)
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
	requireBothRestore(startBackedUp(t, this, moved, dir, 1), "after a restore")
}

// The release runs the restored logs, and must understand how this version calls them off.
func TestTheLastReleaseSeesThatARestoreWasCalledOff(t *testing.T) {
	t.Parallel()
	this, released, dir, ctx := nodetest.Program(t), releases.Last.Build(t), t.TempDir(), t.Context()
	c := startBackedUp(t, this, t.TempDir(), dir, 1)
	old := c.Nodes()[0]
	publishAndCopy(t, c, "kept")
	before := strconv.FormatUint(restoreWith(t, this, dir, t.TempDir()).Entry, 10)
	publishAndCopy(t, c, "undone")
	undo := func(ids ...string) {
		require.NoError(t, old.Stop(ctx))
		in := t.TempDir()
		restoreWith(t, released, dir, filepath.Join(in, "n1"), "--until-entry", before)
		undone := startBackedUp(t, released, in, dir, 1)
		awaitBackup(t, undone, "the first full backup", func(b *oncelog.BackupStatus) bool { return b.CopiedEntry > 0 })
		for _, id := range ids {
			publishAndCopy(t, undone, id)
		}
		require.NoError(t, undone.Close())
	}

	requireBothAsk := func() {
		for _, program := range []string{this, released} {
			out, err := exec.CommandContext(ctx, program, "backup", "restore", "--from", dir, "--data-dir", t.TempDir()).CombinedOutput()
			require.Error(t, err, program)
			require.Regexp(t, `several\s+histories`, string(out))
		}
	}

	undo()
	require.NoError(t, c.Start(ctx))
	require.NoError(t, old.Stop(ctx))
	requireBothAsk()
	for _, leader := range []string{this, released} {
		rig.Spec(old).Binary = leader
		require.NoError(t, c.Start(ctx))
		publishAndCopy(t, c, "decisive")
		require.NoError(t, old.Stop(ctx)) // which copies the rest
		for _, program := range []string{this, released} {
			require.EqualValues(t, 3, restoreWith(t, program, dir, t.TempDir()).Position, program)
		}
	}

	rig.Spec(old).Binary = this
	require.NoError(t, c.Start(ctx))
	undo("only in the restored log")
	require.NoError(t, old.Start())
	require.NoError(t, c.Await(ctx, "a fence to lift", func(ctx context.Context) error {
		u, err := old.Client().Unfence(ctx, false)
		if err == nil && u.InsteadOf == "" {
			return errors.New("the log isn't fenced")
		}
		return err
	}))
	require.NoError(t, c.WaitReady(ctx))
	require.NoError(t, old.Stop(ctx))
	requireBothAsk()
}

// startBackedUp starts a cluster in a directory, with backups in another one.
func startBackedUp(t *testing.T, program, in, to string, nodes int) *cluster.Cluster {
	t.Helper()
	config := filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, "backup-to = %q\nbackup-every = \"100ms\"", to), 0o600))
	return rig.Start(t, program, cluster.Options{Nodes: nodes, Dir: in, Config: config})
}

func publishAndCopy(t *testing.T, c *cluster.Cluster, id string) {
	t.Helper()
	event := oncelog.Event{Topic: "t", EventID: id, Source: "test", Timestamp: time.Now(), Payload: []byte("{}")}
	receipt, err := c.Nodes()[0].Client().Publish(t.Context(), event)
	require.NoError(t, err)
	awaitBackup(t, c, "the event to be copied", func(b *oncelog.BackupStatus) bool { return b.CopiedThrough >= receipt.ID })
}

// restoreWith has a program restore the backups in a place into a data directory.
func restoreWith(t *testing.T, program, from, into string, flags ...string) (r node.Restored) {
	t.Helper()
	args := []string{"backup", "restore", "--from", from, "--data-dir", into, "--name", "n1", "--output", "json"}
	out, err := exec.CommandContext(t.Context(), program, append(args, flags...)...).Output()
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

// requireSameRestore stops a cluster, and checks that two programs restore the same state from its backups.
func requireSameRestore(t *testing.T, c *cluster.Cluster, place, this, earlier string) {
	t.Helper()
	publishAndCopy(t, c, "last")
	for _, n := range c.Nodes() {
		require.NoError(t, n.Kill())
	}
	restored := restoreWith(t, this, place, t.TempDir())
	require.NotEmpty(t, restored.Digest)
	require.Equal(t, restored.Digest, restoreWith(t, earlier, place, t.TempDir()).Digest)
}
