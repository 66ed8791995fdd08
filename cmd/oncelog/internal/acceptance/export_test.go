package acceptance

import (
	"compress/gzip"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command/export"
	"github.com/oncelog/oncelog/node/security"
)

// exportedText returns the lines of an export's files.
func exportedText(t *testing.T, dir string) string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "*.jsonl.gz"))
	require.NoError(t, err)
	var text strings.Builder
	for _, path := range paths {
		f, err := os.Open(path)
		require.NoError(t, err)
		r, err := gzip.NewReader(f)
		require.NoError(t, err)
		_, err = io.Copy(&text, r)
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	return text.String() + parquetText(t, dir)
}

func TestExport(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target, dir := "--targets="+node.err.Find(t, `n1 serves (http://[0-9.:]+);`), t.TempDir()
	good(t, someEvents, "publish", target)
	good(t, "", "publish", target, "--topic", "a.x", `{"n":1234567890123456.780,"text":"<é\u2028>"}`)
	backup := filepath.Join(t.TempDir(), "backup")
	good(t, "", "backup", "save", backup, target)

	for _, selectors := range []string{
		"", "--topic a", "--topic a* --topics a.x,b", "--topic a,b --topics b*", "--where n>1", "--search é", "--source test",
		"--event-id 1", "--after 1 --before 4", "--since 1h", "--until 2026-01-01T01:00:01 --zone Europe/Berlin",
	} {
		dir, flags := t.TempDir(), append(strings.Fields(selectors), target)
		events := good(t, "", append([]string{"events", "--json"}, flags...)...)
		require.NotEmpty(t, events, selectors)
		for range 2 {
			good(t, "", append([]string{"export", "--dir", dir, "--file-size", "300"}, flags...)...)
			require.Equal(t, events, exportedText(t, dir), selectors)
		}
	}

	args := []string{"export", "--dir", dir, "--topic", "a"}
	require.Equal(t, dir+"/00000000000000000001.jsonl.gz  2 events\nExported 2 events to 1 file, through position 4.\n",
		good(t, "", append(args, target)...))
	require.Equal(t, "No new events through position 4.\n", good(t, "", append(args, target)...))
	require.Equal(t, result{status: cli.ExitFailed, err: "oncelog: export to " + dir + ": the directory has an export with " +
		"another selection; repeat that selection, or use another --dir\n" +
		"  recorded: --topic a\n  given:    --topic a --where 'n>1'\n"}, do(t, "", append(args, target, "--where", "n > 1")...))

	typo := []string{"export", "--dir", t.TempDir(), target, "--topic"}
	require.Contains(t, do(t, "", append(typo, "aa")...).err, "there is no such topic")
	require.Contains(t, do(t, "", append(typo, "a")...).err, "you can delete the directory to start over")

	good(t, "", "publish", target, "--topic", "a", `{"erased":true}`)
	good(t, "", "publish", target, "--topic", "a", `{"lost":true}`)
	good(t, "", "erase", "5", "--yes", target)
	var report export.Report
	require.NoError(t, json.Unmarshal([]byte(good(t, "", append(args, target, "--json")...)), &report))
	require.Equal(t, []uint64{1, 6}, []uint64{report.Events, report.ID})
	require.Equal(t, "00000000000000000005.jsonl.gz", report.Files[0].Name)

	require.Equal(t, cli.ExitGood, node.end())
	data := filepath.Join(t.TempDir(), "n1")
	good(t, "", "backup", "restore", backup, "--name", "n1", "--data-dir", data)
	restored := "--targets=" + startCommand(t, serveArgs(data)...).err.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, "", "publish", restored, "--timeout", "1m", "--topic", "a", `{"new":true}`)
	f := do(t, "", append(args, restored)...)
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, "export to a new directory with --after 4,")
	good(t, "", "export", "--dir", dir+"/new", "--topic", "a", "--after", "4", restored)
	require.Regexp(t, `^{"id":5,.*"new":true.*\n$`, exportedText(t, dir+"/new"))
}

func TestExportWithATokenForSomeTopics(t *testing.T) {
	dir := t.TempDir()
	secret, token := filepath.Join(dir, "cluster.secret"), filepath.Join(dir, "lake.token")
	_, err := security.Create(secret)
	require.NoError(t, err)
	t.Setenv(cli.SecretFileVariable, secret)
	node := startCommand(t, append(serveArgs(filepath.Join(dir, "n1")), "--cluster-secret-file", secret)...)
	target := "--targets=" + node.err.Find(t, `n1 serves (https://[0-9.:]+);`)
	good(t, someEvents, "publish", target)
	good(t, "", "token", "create", "lake", "--can", "read", "--topic", "a", "--out", token, target)

	args := []string{"export", "--dir", filepath.Join(dir, "lake"), "--token-file", token, target}
	f := do(t, "", args...)
	require.Equal(t, cli.ExitFailed, f.status)
	require.Contains(t, f.err, "the token may only read the topics a,")
	f = do(t, "", append(args, "--topic", "a", "--report", "lake")...)
	require.Equal(t, result{out: f.out}, f, "the token may also report")
	require.Contains(t, f.out, "Exported 2 events")
}

func TestExportRejectsFlagsBeforeItCreatesAnything(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "lake")
	for flags, says := range map[string]string{
		"--topic a":                                           "--dir is required",
		"--dir " + dir + " --report a/b":                      "1 to 64 letters",
		"--dir " + dir + " --format csv":                      "parquet",
		"--dir " + dir + " --column a":                        "needs --format parquet",
		"--dir " + dir + " --format parquet --replayed":       "only works with JSON lines",
		"--dir " + dir + " --format parquet --column a:float": `--column "a:float": there is no type`,
		"--dir=":                                 "must not be empty",
		"--dir " + dir + " --until 1h":           "must be a fixed time",
		"--dir " + dir + " --until now":          "must be a fixed time",
		"--dir " + dir + " --file-size 0":        "a number of bytes",
		"--dir " + dir + " --topic a --topics b": "no topic matches both",
	} {
		f := do(t, "", append([]string{"export", "--targets", silentNode(t)}, strings.Fields(flags)...)...)
		require.Equal(t, cli.ExitUsage, f.status, flags)
		require.Contains(t, f.err, says)
		require.NoDirExists(t, dir)
	}
}
