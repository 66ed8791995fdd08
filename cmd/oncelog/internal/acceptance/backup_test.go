package acceptance

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/backup"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestBackupCommands(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node := startCommand(t, serveArgs(filepath.Join(dir, "old"))...)
	target := "--targets=" + node.err.Find(t, `serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	file := filepath.Join(dir, "events.backup")

	saved := do(t, "", "backup", "save", file, target)
	require.Equal(t, cli.ExitGood, saved.status, saved.err)
	require.Contains(t, saved.err, "received everything; verifying it\n")
	require.Equal(t, saved.out, good(t, "", "backup", "inspect", file))
	require.Contains(t, saved.out, "events   3, not counting 1 duplicate\n")
	for line := range strings.Lines(saved.out) {
		require.LessOrEqual(t, len(strings.TrimSpace(line)), 80, line)
	}
	var report backup.Report
	require.NoError(t, json.Unmarshal([]byte(good(t, "", "backup", "inspect", file, "--output", "json")), &report))
	stats := good(t, "", "stats", target, "--output", "json")
	require.Contains(t, stats, `"digest":"`+report.Digest+`"`)
	require.Contains(t, saved.out, report.Digest)
	again := do(t, "", "backup", "save", file, target)
	require.Equal(t, cli.ExitFailed, again.status)
	require.Contains(t, again.err, "file already exists; choose another name")

	restored := filepath.Join(dir, "new log")
	require.Contains(t, good(t, "", "backup", "restore", file, "--data-dir", restored), "oncelog serve --name n1 --data-dir '"+restored+"'\n")
	next := startCommand(t, append(serveArgs(restored), "--cluster-name", "copy")...)
	to := "--targets=" + next.err.Find(t, `serves (http://[0-9.:]+);`)
	require.Equal(t, good(t, "", "events", target), good(t, "", "events", to))
	require.Regexp(t, `3  duplicate  a      2`, good(t, someEvents, "publish", to))

	// A reader of the old cluster has read an event that the backup lacks. Then the new log grows
	// beyond that event.
	var old struct {
		Log string `json:"cluster_id"`
	}
	require.NoError(t, json.Unmarshal([]byte(good(t, "", "status", target, "--output", "json")), &old))
	for _, log := range []string{target, to} {
		good(t, "", "publish", log, "--topic", "new", `{"at": "`+log+`"}`)
	}
	good(t, "", "publish", to, "--topic", "new", `{"at": 5}`)
	require.NotEmpty(t, good(t, "", "events", to, "--after", "3", "--log", old.Log))
	for _, reader := range []string{"events", "tail"} {
		lost := do(t, "", reader, to, "--after", "4", "--log", old.Log)
		require.Equal(t, cli.ExitFailed, lost.status, reader)
		require.Contains(t, lost.err, "it has your events up to the id 3, and other ones after that")
		ahead := do(t, "", reader, to, "--after", "6")
		require.Equal(t, cli.ExitFailed, ahead.status, reader)
		require.Contains(t, ahead.err, "the newest event is 5")
	}

	used := do(t, "", "backup", "restore", file, "--data-dir", restored)
	require.Equal(t, cli.ExitFailed, used.status)
	require.Contains(t, used.err, "the data directory is not empty: "+restored)
}

// If a backup has events that exceed its retention rules, they are kept until someone confirms the
// rules.
func TestRestoredRulesRestUntilTheyAreConfirmed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node := startCommand(t, serveArgs(filepath.Join(dir, "old"))...)
	target := "--targets=" + node.err.Find(t, `serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	good(t, "", "retention", "set", "--max-age", "1h", target)
	good(t, "", "retention", "set", "a", "--max-events", "1000", target)
	file := filepath.Join(dir, "events.backup")
	const rules = `(?s)topic +max age +max events +max bytes
\(all others\) +1h +any +any
a +any +1,000 +any
`
	require.Regexp(t, rules, good(t, "", "backup", "save", file, target))
	require.Regexp(t, rules, good(t, "", "backup", "inspect", file))
	require.Contains(t, good(t, "", "backup", "inspect", file, "--output", "json"), `"max_age_seconds": 3600`)

	restored := filepath.Join(dir, "new")
	said := good(t, "", "backup", "restore", file, "--data-dir", restored)
	require.Contains(t, said, "Its retention rules (2) are paused until you confirm them")
	require.Contains(t, said, "Next to nodes of the old cluster, it accepts no events")
	next := startCommand(t, append(serveArgs(restored), "--cluster-name", "copy")...)
	to := "--targets=" + next.err.Find(t, `serves (http://[0-9.:]+);`)
	require.Regexp(t, `(?m)^\(all others\) +1h +any +any +paused$`, good(t, "", "retention", to))
	require.JSONEq(t, `[{"max_age_seconds":3600,"resting":true},{"topic":"a","max_events":1000,"resting":true}]`,
		good(t, "", "retention", "--output", "json", to))
	require.Contains(t, good(t, "", "status", to), `run "oncelog retention confirm"`)
	require.Contains(t, good(t, "", "status", "--output", "json", to), `"resting_rules":2`)

	good(t, "", "retention", "set", "a", "--max-events", "1000", to)
	require.Contains(t, good(t, "", "status", to), "by its 1 retention rule until")
	require.NotContains(t, good(t, "", "retention", "confirm", to), "paused")
	require.JSONEq(t, `[{"max_age_seconds":3600},{"topic":"a","max_events":1000}]`, good(t, "", "retention", "--output", "json", to))
	require.NotContains(t, good(t, "", "status", to), "retention")
}

// A stopped node's directory and a backup can be verified on a read-only disk, such as a snapshot
// of a volume.
func TestProofsOnAReadOnlyDisk(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const readOnly = `mount --bind "$1" "$1" && mount -o remount,bind,ro "$1" && shift && exec "$@"`
	inside := func(dir string, args ...string) (string, error) {
		args = append([]string{"-rm", "sh", "-c", readOnly, "sh", dir}, args...)
		said, err := exec.CommandContext(t.Context(), "unshare", args...).CombinedOutput()
		return string(said), err
	}
	dir := t.TempDir()
	if said, err := inside(dir, "true"); err != nil {
		t.Skipf("no disk can be mounted here: %v %s", err, said)
	}
	_, err := inside(dir, "touch", filepath.Join(dir, "x"))
	require.Error(t, err)
	program, err := os.Executable()
	require.NoError(t, err)
	node := startCommand(t, serveArgs(filepath.Join(dir, "n1"))...)
	target := "--targets=" + node.err.Find(t, `serves (http://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	good(t, "", "backup", "save", filepath.Join(dir, "b"), target)

	said, err := inside(dir, program, "verify", "--data-dir", filepath.Join(dir, "n1"))
	require.Error(t, err)
	require.Contains(t, said, "in use by another process")
	require.Equal(t, cli.ExitGood, node.end())
	for _, args := range [][]string{{"verify", "--data-dir", filepath.Join(dir, "n1")}, {"backup", "inspect", filepath.Join(dir, "b")}} {
		said, err := inside(dir, append([]string{program}, args...)...)
		require.NoError(t, err, said)
		require.Contains(t, said, "GOOD")
	}
}

// A damaged backup is rejected with its name and the damaged place, and nothing is created from it.
func TestDamagedBackupIsNotRestored(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node := startCommand(t, serveArgs(filepath.Join(dir, "n1"))...)
	file := filepath.Join(dir, "events.backup")
	good(t, "", "backup", "save", file, "--targets="+node.err.Find(t, `serves (http://[0-9.:]+);`))
	content, err := os.ReadFile(file)
	require.NoError(t, err)
	content[len(content)/2] ^= 1
	require.NoError(t, os.WriteFile(file, content, 0o600))
	for _, args := range [][]string{{"inspect", file}, {"restore", file, "--data-dir", filepath.Join(dir, "new", "n1")}} {
		f := do(t, "", append([]string{"backup"}, args...)...)
		require.Equal(t, cli.ExitFailed, f.status)
		require.Regexp(t, `oncelog: backup .*events\.backup: before byte \d+: file \d+ of the snapshot, ".*": corrupt data: `, f.err)
		require.NoDirExists(t, filepath.Join(dir, "new"))
	}
}

// The node sends only a part of a backup.
func TestInterruptedSaveLeavesNoFile(t *testing.T) {
	t.Parallel()
	ended := make(chan struct{})
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "1000000")
		_, _ = w.Write(make([]byte, 1000))
		_ = http.NewResponseController(w).Flush()
		select {
		case <-r.Context().Done():
		case <-ended:
		}
	}))
	defer node.Close()
	defer close(ended)
	dir := t.TempDir()
	save := startCommand(t, "backup", "save", filepath.Join(dir, "events.backup"), "--targets", node.URL)
	entries := func() []os.DirEntry {
		files, err := os.ReadDir(dir)
		require.NoError(t, err)
		return files
	}
	require.Eventually(t, func() bool { return len(entries()) == 1 }, time.Minute, time.Millisecond)
	require.Equal(t, cli.ExitFailed, save.end())
	require.Empty(t, entries())
}

func TestBackupUsage(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		"give the name of the backup file":       {"save"},
		"--data-dir is required":                 {"restore", "x"},
		`--name "": must be 1 to 64 bytes`:       {"restore", "x", "--data-dir", "y", "--name", ""},
		`unexpected argument "y"`:                {"inspect", "x", "y"},
		"--consistency \"maybe\": must be linea": {"save", "x", "--consistency", "maybe"},
	} {
		f := do(t, "", append([]string{"backup"}, args...)...)
		require.Equal(t, cli.ExitUsage, f.status, f.err)
		require.Contains(t, f.err, want)
	}
	f := do(t, "", "backup", "inspect", filepath.Join(t.TempDir(), "none"))
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, "no such file")
}

func TestAWrongNameListsTheBackups(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "monday.backup"), nil, 0o600))
	for _, wrong := range []string{dir, filepath.Join(dir, "sunday.backup")} {
		f := do(t, "", "backup", "inspect", wrong)
		require.Equal(t, cli.ExitFailed, f.status)
		require.Contains(t, f.err, "backups in "+dir+":\n  monday.backup\n")
	}
}

// A service that still runs the removed command must fail, and name the remedy.
func TestTheRemovedContinuousBackupNamesItsSuccessor(t *testing.T) {
	t.Parallel()
	for _, flags := range [][]string{nil, {"--dir", t.TempDir(), "--to=s3:bucket/oncelog", "--timeout", "1m"}} {
		f := do(t, "", append([]string{"backup", "continuous"}, flags...)...)
		require.Equal(t, cli.ExitUsage, f.status)
		require.Regexp(t, `set\s+backup-to`, f.err)
	}
}

func TestTheHelpNamesTheLimitsOfAReplay(t *testing.T) {
	t.Parallel()
	require.Regexp(t, `(?s)publishers.*rclone\.conf`, good(t, "", "backup", "replay", "--help"))
}
