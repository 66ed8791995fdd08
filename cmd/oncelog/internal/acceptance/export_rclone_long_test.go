//go:build long

package acceptance

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// process returns the export as a process with its own working directory and more variables.
func (e *bucketExport) process(place string, variables ...string) *exec.Cmd {
	program, err := os.Executable()
	require.NoError(e.t, err)
	cmd := exec.CommandContext(e.t.Context(), program,
		"export", "--topic", "usage", "--dir", e.dir, "--move-to", place, e.target, "--timeout", "1m")
	cmd.Dir, cmd.Env = e.t.TempDir(), append(os.Environ(), variables...)
	return cmd
}

func TestAMachineThatReturnsAddsNoEventTwice(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	e.publish(2)
	good(t, "", "publish", "--topic", "other", "{}", e.target) // so the two machines choose different names
	e.succeed()
	e.publish(4)
	good(t, "", "export", "--topic", "usage", "--dir", e.dir, e.target)
	e.succeed("--dir", t.TempDir(), "--resume")

	require.Contains(t, e.run().err, "empty the directory and run once with --resume")
	require.Equal(t, cli.ExitFailed, e.run("--resume").status)
	require.NoError(t, os.RemoveAll(e.dir))
	e.succeed("--resume")
	e.requireEachEventOnce(0, 0)
}

func TestAnS3KeyNeedsNoRightToCreateBuckets(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	s3 := serveS3(t, e.bucket)
	e.publish(1)
	s3.isReadOnly.Store(true)
	require.Contains(t, e.run("--move-to", s3.place).err, "AccessDenied")
	s3.isReadOnly.Store(false)
	e.succeed("--move-to", s3.place)
	e.requireEachEventOnce(0, 0)

	s3.isMissing.Store(true) // a key that has the right still gets its bucket
	good(t, "", "backup", "nightly", "--dir", t.TempDir(), "--copy-to", s3.place, e.target)
}

func TestAWrongPlaceIsAnError(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	e.publish(1)
	said, _ := e.process("s3/bucket/usage").CombinedOutput()
	require.Contains(t, string(said), "write s3:bucket/usage")
	again := e.process("s3/bucket/usage", "RCLONE_CONFIG_S3_TYPE=memory")
	require.NoError(t, os.Mkdir(filepath.Join(again.Dir, "s3"), 0o700)) // as version 0.4.0 did
	said, _ = again.CombinedOutput()
	require.Contains(t, string(said), "write s3:bucket/usage")

	for _, place := range []string{e.dir + "/", serveSFTP(t, e.dir)} {
		require.Contains(t, e.run("--move-to", place).err, "the same directory as --dir")
		f := do(t, "", "backup", "nightly", "--dir", e.dir, "--copy-to", place, e.target)
		require.Contains(t, f.err, "the same directory as --dir")
	}
	require.NotEmpty(t, exportedText(t, e.dir), "the only copy stays")
}

func TestAnInterruptedUploadIsRepeated(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	var isStalled atomic.Bool
	isStalled.Store(true)
	place, noise := stallUploads(t, serveSFTP(t, e.bucket), &isStalled), make([]byte, 400_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	good(t, "", "publish", "--topic", "usage", "--event-id", "1", fmt.Sprintf(`{"noise":"%x"}`, noise), e.target)
	e.published++
	slow := e.process(place)
	require.NoError(t, slow.Start())
	require.Eventually(t, func() bool {
		begun, _ := os.ReadDir(e.bucket)
		return len(begun) > 0
	}, time.Minute, 10*time.Millisecond)
	require.NoError(t, slow.Process.Signal(syscall.SIGTERM))
	require.Error(t, slow.Wait())

	isStalled.Store(false)
	e.succeed("--move-to", place)
	e.requireEachEventOnce(0, 0)
	left, err := os.ReadDir(e.bucket)
	require.NoError(t, err)
	require.Len(t, left, 1)
}

func TestACopyOnADiskIsSyncedAndPrivate(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	e.publish(1)
	if _, err := exec.LookPath("strace"); err == nil { // CI installs it
		calls, err := exec.CommandContext(t.Context(), "strace", append([]string{
			"-f", "-qq", "-e", "signal=none", "-y", "-s", "4096", "--seccomp-bpf", "-e", "trace=fsync,unlinkat",
		}, e.process(":alias,remote="+e.bucket+":").Args...)...).CombinedOutput()
		require.NoError(t, err, "%s", calls)
		require.Regexp(t, `(?s)fsync\(\S+/bucket/\.\S+partial>.*fsync\(\S+/bucket>.*unlinkat\([^\n]*/lake/\d+\.jsonl\.gz`, string(calls))
	}
	good(t, "", "backup", "nightly", "--dir", t.TempDir(), "--copy-to", e.bucket, e.target)
	copies, _ := filepath.Glob(filepath.Join(e.bucket, "*.backup"))
	info, err := os.Stat(copies[0])
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode())
}

func TestCopiesAreComparedByTheirBytes(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	for kind, serve := range remotes {
		t.Run(kind, func(t *testing.T) {
			bucket := t.TempDir()
			nightly := []string{"backup", "nightly", "--dir", t.TempDir(), "--copy-to", serve(t, bucket), e.target}
			good(t, "", nightly...)
			copies, _ := filepath.Glob(filepath.Join(bucket, "*.backup"))
			require.NoError(t, os.Chtimes(copies[0], time.Time{}, time.Unix(1e9, 0)))
			good(t, "", nightly...)

			content, err := os.ReadFile(copies[0])
			require.NoError(t, err)
			content[len(content)/2]++
			require.NoError(t, os.WriteFile(copies[0], content, 0o600))
			require.NoError(t, os.Chtimes(copies[0], time.Time{}, time.Unix(1e9, 0)))
			require.Contains(t, do(t, "", nightly...).err, "a different file there has the same name")
			copies, _ = filepath.Glob(filepath.Join(bucket, "*.backup"))
			require.Len(t, copies, 3, "one bad copy doesn't hold up the others")
		})
	}
}

func TestTheUsersSettingsForRcloneChangeNoResult(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	e.publish(1)
	e.succeed()
	e.publish(1)
	require.NoError(t, os.RemoveAll(e.dir))
	cmd := e.process(serveS3(t, e.bucket).place,
		"RCLONE_PROGRESS=true", "RCLONE_VERBOSE=2", "RCLONE_DRY_RUN=true", "RCLONE_MAX_SIZE=1M", "RCLONE_EXCLUDE=*.tmp")
	cmd.Args = append(cmd.Args, "--resume")
	said, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", said)
	e.requireEachEventOnce(0, 0)
}

// A listing is the only request whose cost grows with the number of files.
func TestAnExportOfAllEventsListsTheBucketOnlyOnce(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	s3 := serveS3(t, e.bucket)
	for _, events := range []int{1, 1, 0} {
		e.publish(events)
		good(t, "", "export", "--dir", e.dir, "--move-to", s3.place, e.target)
	}
	require.EqualValues(t, 1, s3.listings.Load())
	e.requireEachEventOnce(0, 0)
}

func TestAPlaceCanBeANewDirectory(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	e.publish(1)
	said, _ := e.process("archive", "RCLONE_CONFIG_ARCHIVE_TYPE=memory").CombinedOutput()
	require.Contains(t, string(said), "write archive: for a remote")
	cmd := e.process("archive")
	said, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", said)
	require.NotEmpty(t, exportedText(t, filepath.Join(cmd.Dir, "archive")))
}

func TestABucketWithKMSEncryption(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	e.publish(1)
	s3 := serveS3(t, e.bucket)
	s3.hasKMS.Store(true)
	require.Contains(t, e.run("--move-to", s3.place).err, "server_side_encryption = aws:kms")
	e.publish(1)
	said, err := e.process(s3.place, "RCLONE_S3_SERVER_SIDE_ENCRYPTION=aws:kms").CombinedOutput()
	require.NoError(t, err, "%s", said)
	e.requireEachEventOnce(0, 0)
}
