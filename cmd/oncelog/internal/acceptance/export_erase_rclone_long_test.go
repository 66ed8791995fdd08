//go:build long

package acceptance

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/rclone"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// The export was killed after an upload, so the bucket and the directory both have its last file.
func TestExportEraseWithABucketAndItsDirectory(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	e.isParquet = true
	e.publish(3)
	e.succeed()
	require.NoError(t, os.CopyFS(e.dir, os.DirFS(e.bucket)))
	require.Contains(t, do(t, "", "export", "erase", e.dir, "3", "--yes").err, "so name that place, and add --dir "+e.dir)
	require.Contains(t, do(t, "", "export", "erase", t.TempDir(), "--dir", e.dir, "3", "--yes").err, "moves its files to "+e.bucket)
	require.Contains(t, do(t, "", "export", "erase", e.bucket, "3", "--dry-run").err, "add --dir")
	require.Contains(t, do(t, "", "export", "erase", e.dir, "--dir", e.dir, "3", "--dry-run").err, "skipping "+e.bucket)
	require.Contains(t, do(t, "", "export", "erase", e.bucket, "--dir", t.TempDir(), "3", "--yes").err, "no export has used")

	good(t, "", "export", "erase", e.bucket, "--dir", e.dir, "3", "--yes")
	e.publish(1)
	e.succeed()
	e.requireEachEventOnce(3, 3)
}

// A script in rclone's place kills the command at each step that leaves something behind.
func TestExportEraseInARemoteSurvivesAKill(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	clitest.RequireRclone(t)
	rclone, err := exec.LookPath("rclone")
	require.NoError(t, err)
	const run, withoutOldFile = `"$REAL" "$@"`, `rm "$LAKE"/*/*4.parquet`
	for _, c := range []struct{ kind, version, command, before string }{
		{"s3", "0.6.0", "copyto", run},
		{"sftp", "0.7.0", "copyto", run},
		{"sftp", "0.7.0", "moveto", withoutOldFile}, // rclone deletes the old file, and then renames the new one
	} {
		t.Run(c.kind+" "+c.command, func(t *testing.T) {
			t.Parallel()
			dir, tools, temporary := earlierExport(t, c.version), t.TempDir(), t.TempDir()
			script := fmt.Sprintf("#!/bin/sh\n[ \"$1\" = %s ] || exec %s\n%s\nkill -9 $PPID\n", c.command, run, c.before)
			// A file that this process writes can't be run while a child of another test shares its descriptor.
			require.NoError(t, exec.CommandContext(t.Context(), "sh", "-c", `printf %s "$1" > "$0"; chmod +x "$0"`, tools+"/rclone", script).Run())
			place := remotes[c.kind](t, dir)
			erase := func(path string) ([]byte, error) {
				cmd := exec.CommandContext(t.Context(), programPath(t), "export", "erase", place, "--search=cyd", "--yes")
				cmd.Env = append(os.Environ(), "PATH="+path, "TMPDIR="+temporary, "REAL="+rclone, "LAKE="+dir)
				return cmd.CombinedOutput()
			}
			out, err := erase(tools + ":" + os.Getenv("PATH"))
			require.ErrorContains(t, err, "killed", "%s", out)
			require.NotEmpty(t, filesIn(t, temporary))

			out, err = erase(os.Getenv("PATH"))
			require.NoError(t, err, "%s", out)
			require.Equal(t, "1 2 3 4 6 7", positionsIn(exportedText(t, dir)))
			require.Len(t, filesIn(t, dir), 2)
			require.Empty(t, filesIn(t, temporary), "the downloads had the event")
		})
	}
}

// Once a bucket uses KMS, rclone takes each upload for corrupted, and would delete the file that has just
// replaced the old one.
func TestExportEraseInABucketWithKMS(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	clitest.RequireRclone(t)
	dir := earlierExport(t, "0.7.0")
	bucket := serveS3(t, dir)
	bucket.startsKMS.Store(true)
	good(t, "", "export", "erase", bucket.place, "4-7", "--yes")
	require.Equal(t, "1 2 3", positionsIn(exportedText(t, dir)))
}

// An earlier erasure was killed while the subfolder's file had its hidden name.
func TestExportEraseLeavesSubfoldersOfARemoteAlone(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	clitest.RequireRclone(t)
	dir := earlierExport(t, "0.6.0")
	lines, place := filesIn(t, dir)[secondLines], remotes["sftp"](t, dir)
	others := map[string]string{"#old one/." + secondLines + ".new": lines, "a/b/copy.gz": lines, "a/users.json": "{}"}
	putFiles(t, dir, others)
	requireErasure(t, place, "--search=cyd", 1, "#old one/", "a/b/copy.gz")
	require.Subset(t, filesIn(t, dir), others)

	requireErasure(t, string(rclone.Remote(place).Join("#old one/")), "--search=cyd", 1)
	require.Equal(t, "4 6 7", positionsIn(exportedText(t, dir+"/#old one")))
}
