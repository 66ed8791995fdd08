//go:build long

package acceptance

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
)

// bucketExport is the manual's export to a bucket, which is a directory here, and the node that it reads.
type bucketExport struct {
	t                   *testing.T
	node                *backgroundCommand
	target, dir, bucket string
	published           int
	isParquet           bool
}

func newBucketExport(t *testing.T) *bucketExport {
	t.Helper()
	clitest.RequireRclone(t)
	e := &bucketExport{t: t, dir: filepath.Join(t.TempDir(), "lake"), bucket: filepath.Join(t.TempDir(), "bucket")}
	e.serve(t.TempDir())
	return e
}

func (e *bucketExport) serve(data string) {
	e.node = startCommand(e.t, serveArgs(data)...)
	e.target = "--targets=" + e.node.err.Find(e.t, `n1 serves (http://[0-9.:]+);`)
}

// restore stops the node, and starts a new node from a backup.
func (e *bucketExport) restore(backup string) {
	require.Equal(e.t, cli.ExitGood, e.node.end())
	data := filepath.Join(e.t.TempDir(), "n1")
	good(e.t, "", "backup", "restore", backup, "--data-dir", data)
	e.serve(data)
}

// publish stores events whose event_id is their position.
func (e *bucketExport) publish(events int) {
	var lines strings.Builder
	for range events {
		e.published++
		fmt.Fprintf(&lines, `{"topic":"usage","event_id":"%d","timestamp":"2026-01-01T00:00:00Z","source":"test","payload":{}}`+"\n", e.published)
	}
	good(e.t, lines.String(), "publish", e.target, "--timeout", "1m")
}

// removeThrough lets retention remove the events up to a position.
func (e *bucketExport) removeThrough(id int) {
	good(e.t, "", "retention", "set", "usage", "--max-events", strconv.Itoa(e.published-id), "--yes", e.target)
	await(e.t, cli.ExitFailed, "retention", "get", strconv.Itoa(id), e.target)
	good(e.t, "", "retention", "remove", "usage", e.target)
}

func (e *bucketExport) run(flags ...string) result {
	manual, err := os.ReadFile(repository + "/docs/export.md")
	require.NoError(e.t, err)
	pattern := `(?m)^oncelog (export .*--move-to \S+)$`
	if e.isParquet {
		pattern = `(?m)^oncelog (export .*--format parquet.*)$`
	}
	command := regexp.MustCompile(pattern).FindStringSubmatch(string(manual))
	require.NotNil(e.t, command)
	words := replaceWord(e.t, replaceWord(e.t, strings.Fields(command[1]), "lake/usage", e.dir), "s3:bucket/usage", e.bucket)
	return do(e.t, "", append(append(words, e.target, "--timeout", "1m"), flags...)...)
}

func (e *bucketExport) succeed(flags ...string) result {
	f := e.run(flags...)
	require.Equal(e.t, cli.ExitGood, f.status, f.err)
	return f
}

// advice runs an export that must fail, and returns the flag that its message advises first.
func (e *bucketExport) advice(flags ...string) string {
	f := e.run(flags...)
	require.Equal(e.t, cli.ExitFailed, f.status, f.out)
	require.NotContains(e.t, f.err, "--whole", "that advice expires")
	flag := regexp.MustCompile(`run once with (--[a-z-]+)`).FindStringSubmatch(f.err)
	require.NotNil(e.t, flag, f.err)
	return flag[1]
}

// requireEachEventOnce requires that the bucket has each event once, except for those from first to last.
func (e *bucketExport) requireEachEventOnce(first, last int) {
	var want, got []string
	for id := 1; id <= e.published; id++ {
		if id < first || id > last {
			want = append(want, strconv.Itoa(id))
		}
	}
	for _, found := range regexp.MustCompile(`"event_id":"(\d+)"`).FindAllStringSubmatch(exportedText(e.t, e.bucket), -1) {
		got = append(got, found[1])
	}
	require.Equal(e.t, want, got)
	require.Empty(e.t, exportedText(e.t, e.dir), "all files were moved")
}

func TestAnExportToABucketSurvivesItsDirectoryAndTwoRestores(t *testing.T) {
	t.Parallel()
	exportBothFormats(t, testAnExportToABucketSurvivesItsDirectoryAndTwoRestores)
}

func testAnExportToABucketSurvivesItsDirectoryAndTwoRestores(t *testing.T, e *bucketExport) {
	e.publish(100)
	require.Contains(t, e.succeed().out, "Moved 1 file to "+e.bucket)
	good(t, "", "erase", "100", "--yes", e.target)
	e.publish(100)
	require.NoError(t, os.RemoveAll(e.dir))
	e.succeed(e.advice())
	e.requireEachEventOnce(0, 0)

	e.publish(10)
	backup := filepath.Join(t.TempDir(), "backup")
	good(t, "", "backup", "save", backup, e.target)
	for range 2 {
		e.restore(backup)
		e.succeed()
	}

	// Version 0.3.0 doesn't record earlier logs.
	path := filepath.Join(e.dir, ".oncelog-export.state")
	state, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, regexp.MustCompile(`(?s),\s*"earlier":.*\]`).ReplaceAll(state, nil), 0o600))
	e.restore(backup)
	e.publish(10)
	e.succeed(e.advice())
	e.requireEachEventOnce(0, 0)
}

func TestAnExportsAdviceOutlastsRetention(t *testing.T) {
	t.Parallel()
	exportBothFormats(t, testAnExportsAdviceOutlastsRetention)
}

func testAnExportsAdviceOutlastsRetention(t *testing.T, e *bucketExport) {
	e.publish(100)
	e.succeed()
	for _, events := range []int{10, 10, 80} { // retention removes whole batches
		e.publish(events)
	}
	require.NoError(t, os.RemoveAll(e.dir))
	resume := e.advice()
	e.removeThrough(110)
	accept := e.advice(resume)
	e.removeThrough(120)
	require.Contains(t, e.succeed(accept).err, "between positions 101 and 120")
	e.publish(10)
	e.succeed()
	e.requireEachEventOnce(101, 120)
}

func TestAnExportReplacesNoFileInTheBucket(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	e.publish(1)
	good(t, "", "export", "--topic", "usage", "--dir", e.dir, e.target)
	require.NoError(t, os.Mkdir(e.bucket, 0o700))
	taken := filepath.Join(e.bucket, "00000000000000000001.jsonl.gz")
	require.NoError(t, os.WriteFile(taken, []byte("other"), 0o600))
	require.Contains(t, e.run().err, "a different file there has the same name")
	content, err := os.ReadFile(taken)
	require.NoError(t, err)
	require.Equal(t, "other", string(content))

	require.NoError(t, os.Remove(taken))
	e.succeed()
	e.requireEachEventOnce(0, 0)
}

func TestAFailedCopyIsAFailedBackup(t *testing.T) {
	t.Parallel()
	clitest.RequireRclone(t)
	node, _ := startNode(t)
	dir, bucket := t.TempDir(), filepath.Join(t.TempDir(), "bucket")
	timer := append(timerCommand(t, dir), "--targets", node, "--copy-to", bucket)

	require.NoError(t, os.WriteFile(bucket, nil, 0o600))
	f := do(t, "", timer...)
	require.Equal(t, cli.ExitFailed, f.status)
	require.Regexp(t, `saved .*\.backup, but can't copy to .*: rclone: `, f.err)
	require.Equal(t, "failure", lastBackupOutcome(t, node))

	require.NoError(t, os.Remove(bucket))
	good(t, "", timer...)
	require.Equal(t, "success", lastBackupOutcome(t, node))
	require.Len(t, eventsOfBackups(t, bucket), 2, "the next night catches up")
}

func TestABackupGetsALastChanceToBeCopied(t *testing.T) {
	t.Parallel()
	clitest.RequireRclone(t)
	node, _ := startNode(t)
	dir, bucket := t.TempDir(), filepath.Join(t.TempDir(), "bucket")
	timer := []string{"backup", "nightly", "--dir", dir, "--keep", "1", "--targets", node, "--copy-to", bucket}

	require.NoError(t, os.WriteFile(bucket, nil, 0o600))
	require.NotContains(t, do(t, "", timer...).err, "removed")
	require.Regexp(t, `removed .*\.backup\n`, do(t, "", timer...).err, "the disk must not fill up")
	require.Len(t, eventsOfBackups(t, dir), 1)

	require.NoError(t, os.Remove(bucket))
	good(t, "", timer...)
	require.Len(t, eventsOfBackups(t, dir), 1)
	require.Len(t, eventsOfBackups(t, bucket), 2)
}

func TestTheTimersExportReportsItsOutcome(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	e.publish(1)
	timer := append(unitCommand(t, "oncelog-export.service", t.TempDir()), e.target, "--move-to", e.bucket)
	outcome := func() string {
		return lastOutcome(t, strings.TrimPrefix(e.target, "--targets="), `oncelog_export_last_(\w+)_timestamp_seconds{export="hourly"}`)
	}
	require.NoError(t, os.WriteFile(e.bucket, nil, 0o600))
	require.Equal(t, cli.ExitFailed, do(t, "", timer...).status)
	require.Equal(t, "failure", outcome())

	require.NoError(t, os.Remove(e.bucket))
	good(t, "", timer...)
	require.Equal(t, "success", outcome())
	e.requireEachEventOnce(0, 0)
}

func exportBothFormats(t *testing.T, test func(*testing.T, *bucketExport)) {
	for _, format := range []string{"jsonl", "parquet"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			e := newBucketExport(t)
			e.isParquet = format == "parquet"
			test(t, e)
		})
	}
}

func TestTheTimerExportsParquetToServers(t *testing.T) {
	t.Parallel()
	settings, err := os.ReadFile(repository + "/cluster/deploy/debian/oncelog-export.default")
	require.NoError(t, err)
	flags := captured(t, `#FLAGS="(.*)"`, string(settings))[0]
	for _, kind := range []string{"s3", "sftp"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			e := newBucketExport(t)
			flags := replaceWord(t, append(strings.Fields(flags), e.target), "s3:bucket/usage", remotes[kind](t, e.bucket))
			onNewMachine := func() []string { return append(unitCommand(t, "oncelog-export.service", t.TempDir()), flags...) }
			e.publish(2)
			good(t, "", onNewMachine()...)
			e.publish(2)
			good(t, "", append(onNewMachine(), "--resume")...)
			e.requireEachEventOnce(0, 0)
			require.NotEmpty(t, parquetFiles(t, e.bucket))
		})
	}
}

func TestRewindingAParquetExport(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	e.isParquet = true
	e.publish(2)
	e.succeed()
	intact := len(parquetFiles(t, e.bucket))
	e.publish(3)
	backup := filepath.Join(t.TempDir(), "backup")
	good(t, "", "backup", "save", backup, e.target)
	good(t, "", "erase", "4", "--yes", e.target)
	e.succeed()
	e.requireEachEventOnce(4, 4)

	e.restore(backup)
	for _, path := range append(parquetFiles(t, e.bucket)[intact:], filepath.Join(e.dir, ".oncelog-export.state")) {
		require.NoError(t, os.Remove(path))
	}
	e.succeed("--resume")
	e.requireEachEventOnce(0, 0)
}
