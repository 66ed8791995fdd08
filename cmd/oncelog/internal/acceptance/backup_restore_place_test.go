package acceptance

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/serve"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
)

// backedUp is a single node with backup-to.
type backedUp struct {
	*backgroundCommand
	t   *testing.T
	url string
}

func startBackedUp(t *testing.T, dir, to string, flags ...string) *backedUp {
	t.Helper()
	testenv.SkipShort(t)
	n := startCommand(t, append(append(serveArgs(dir), "--backup-to", to, "--backup-every", "50ms"), flags...)...)
	b := &backedUp{backgroundCommand: n, t: t, url: n.err.Find(t, `n1 serves (http://[0-9.:]+);`)}
	b.awaitCopied(`[\d,]+`)
	return b
}

func (b *backedUp) run(line string) string {
	return good(b.t, "", append(strings.Fields(line), "--targets", b.url, "--timeout", "1m")...)
}

func (b *backedUp) awaitCopied(position string) {
	await(b.t, cli.ExitGood, `copied\s+through\s+position\s+`+position+`\.`, "status", "--targets", b.url)
}

// commandOf returns the first command of a page that matches, without the program's name.
func commandOf(t *testing.T, page, pattern string, replacements ...string) string {
	t.Helper()
	text, err := os.ReadFile(repository + "/docs/" + page)
	require.NoError(t, err)
	found := regexp.MustCompile(`oncelog (` + pattern + `[^>&\n]*)`).FindSubmatch(text)
	require.NotNil(t, found, pattern)
	return strings.NewReplacer(replacements...).Replace(string(found[1]))
}

func TestTheBackupsContinueAfterAnUndo(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	to, dir, later := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "later.jsonl")
	old := startBackedUp(t, t.TempDir(), to)
	old.run(`publish --topic order --event-id precious {}`)
	before := time.Now().Format(time.RFC3339Nano)
	old.run("erase 1 --yes")
	old.run(`publish --topic order --event-id afterwards {}`)
	old.awaitCopied("2")

	step := func(pattern string) string {
		return commandOf(t, "recovery.md", pattern, "--config /etc/oncelog.toml", "--from "+to, "/var/lib/oncelog/scratch", dir,
			"2026-12-17T14:02:00Z", before, "52000", "1", "later.jsonl", later)
	}
	require.Regexp(t, `(?s)through position 1,.*entry \d+, \S+: erase the event at position 1.*events --after 1 `,
		good(t, "", strings.Fields(step(`backup restore .*--until `))...))
	require.NoError(t, os.WriteFile(later, []byte(old.run(step("events --after"))), 0o600))
	require.Equal(t, cli.ExitGood, old.end())
	undone := startBackedUp(t, dir, to)
	undone.run(step("publish later"))
	require.Equal(t, cli.ExitGood, undone.end())

	// The next loss brings back the corrected log.
	require.Regexp(t, `(?s)\(replaced\).*\(current\)`, good(t, "", "backup", "inspect", to))
	again := startBackedUp(t, t.TempDir(), to, "--restore-if-empty")
	require.Regexp(t, `"precious".*\n.*"afterwards"`, again.run("events --output json"))

	// The later folders may have revoked a token, so a restore from the first one must mention them.
	require.Regexp(t, `a\s+later\s+folder`,
		good(t, "", "backup", "restore", "--from", to, "--data-dir", t.TempDir(), "--until", before))
}

func TestADrillReplacesNothing(t *testing.T) {
	t.Parallel()
	to, dir := t.TempDir(), t.TempDir()
	production := startBackedUp(t, t.TempDir(), to)
	production.run(`publish --topic order {}`)
	production.awaitCopied("1")
	drill := commandOf(t, "backup.md", `backup restore .*--cluster-name`, "s3://bucket/oncelog", to, "drill-data", dir)
	require.Contains(t, good(t, "", strings.Fields(drill)...), "without the old cluster's backup-to")
	staging := startBackedUp(t, dir, to) // even without --cluster-name
	staging.run(`publish --topic test {}`)
	staging.awaitCopied("2")
	require.Regexp(t, `cluster-name\s+to\s+"drill"`, staging.run("status"))

	var r node.Restored
	restore := commandOf(t, "recovery.md", `backup restore --config`, "/etc/oncelog.toml", settingsFor(t, to))
	require.NoError(t, json.Unmarshal([]byte(good(t, "", strings.Fields(restore+" --output json")...)), &r))
	require.EqualValues(t, 1, r.Position)
}

func TestDoctorReadsThePlace(t *testing.T) {
	t.Parallel()
	to := filepath.Join(t.TempDir(), "unmounted")
	check := func() string {
		return findingOf(t, "backups", "--backup-to", to, "--targets", "http://127.0.0.1:1").Result
	}
	require.Equal(t, serve.FindingFailure, check())
	require.NoError(t, os.Mkdir(to, 0o700))
	require.Equal(t, serve.FindingWarning, check())
	startBackedUp(t, t.TempDir(), to)
	require.Equal(t, serve.FindingOK, check())
}

func TestMistakesWithAPlace(t *testing.T) {
	t.Parallel()
	empty := t.TempDir()
	dir := filepath.Join(t.TempDir(), "data")
	serve, restore := "serve --data-dir "+dir, "backup restore --data-dir "+dir+" --from "+empty
	for line, want := range map[string]string{
		serve + " --backup-to s3:bucket/oncelog":                       "must be s3://BUCKET/PREFIX or a directory",
		serve + " --backup-to s3://id:hidden@bucket":                   "belong in AWS_* variables",
		serve + " --backup-to " + dir + "/backups":                     "inside the data directory",
		serve + " --backup-every 0s":                                   "must be at least",
		serve + " --backup-full-every 12h":                             "must be at least 1d",
		serve + " --restore-if-empty":                                  "needs backup-to",
		serve + " --restore-if-empty --backup-to b --join 127.0.0.1:1": "a single node",
		restore:                                        "no node has copied its log there",
		restore + "/missing":                           "doesn't exist",
		restore + " --until soon":                      "--until",
		restore + " --until=":                          "is empty",
		restore + " --until 2199-01-01":                "in the future",
		restore + " --until 5m --until-entry 7":        "can't be combined",
		restore + " a.backup --until 5m":               "doesn't work with a FILE",
		"backup restore s3://bucket --data-dir " + dir: "with --from",
		"backup inspect " + empty:                      "no node has copied its log there",
	} {
		f := do(t, "", strings.Fields(line)...)
		require.NotEqual(t, cli.ExitGood, f.status, line)
		require.Contains(t, f.err, want, line)
		require.NotContains(t, f.err, "hidden")
		require.NoDirExists(t, dir)
	}
}
