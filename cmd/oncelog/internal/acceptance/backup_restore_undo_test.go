package acceptance

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// settingsFor returns the configuration file of a node with backups.
func settingsFor(t *testing.T, to string) string {
	path := filepath.Join(t.TempDir(), "oncelog.toml")
	text := fmt.Sprintf("backup-to = %q\ndata-dir = %q\nbackup-every = '1s'\n", to, t.TempDir())
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// captured returns the first group of each match.
func captured(t *testing.T, pattern, text string) (groups []string) {
	t.Helper()
	require.Regexp(t, pattern, text)
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		groups = append(groups, match[1])
	}
	return groups
}

func restoreOf(t *testing.T, to string, flags ...string) string {
	return good(t, "", append([]string{"backup", "restore", "--from", to, "--data-dir", t.TempDir()}, flags...)...)
}

// lakeOf returns the lines of each exported file.
func lakeOf(t *testing.T, dir string) map[string]string {
	paths, err := filepath.Glob(filepath.Join(dir, "*.gz"))
	require.NoError(t, err)
	files := make(map[string]string)
	for _, path := range paths {
		f, err := os.Open(path)
		require.NoError(t, err)
		r, err := gzip.NewReader(f)
		require.NoError(t, err)
		lines, err := io.ReadAll(r)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		files[path] = string(lines)
	}
	return files
}

func TestTheManualUndoesTheErasureOfABusyCustomer(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	to, dir, lake, later := t.TempDir(), t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "later.jsonl")
	old := startBackedUp(t, t.TempDir(), to)
	old.run("meter create wallet --topic usage --sum usd --by customer --grants grant")
	trade := func() { // runs between any two steps
		for _, customer := range []string{"acme", "other"} {
			old.run(`publish --topic grant {"customer":"` + customer + `","usd":100,"expires":"never"}`)
			old.run(`publish --topic usage --limit wallet=0 {"customer":"` + customer + `","usd":1.5}`)
		}
	}
	export := "export --topic usage --dir " + lake
	trade()
	old.run(export)
	intact := lakeOf(t, lake)
	trade()
	before := time.Now().Format(time.RFC3339Nano)
	trade()
	old.run("erase --where customer=acme --meters --yes")
	trade()
	old.run(export)
	trade()
	old.awaitCopied("20")

	step := func(pattern string, replacements ...string) string {
		return commandOf(t, "recovery.md", pattern, append(replacements, "/etc/oncelog.toml", settingsFor(t, to),
			"/var/lib/oncelog/scratch", t.TempDir(), "/var/lib/oncelog/undone", dir, "later.jsonl", later, "lake/usage", lake)...)
	}
	out := good(t, "", strings.Fields(step(`backup restore .*--until `, "2026-12-17T14:02:00Z", before))...)
	t.Log(out)
	mistake, _ := strconv.Atoi(captured(t, `entry (\d+), \S+: erase`, out)[0])
	require.Regexp(t, fmt.Sprintf(`again\s+with\s+--until-entry\s+%d\.`, mistake-1), out)
	out = good(t, "", strings.Fields(step(`backup restore .*--until-entry`, "7311", strconv.Itoa(mistake-1)))...)
	require.NotContains(t, out, "Warning")
	position := captured(t, `through position (\d+)`, out)[0]
	require.NoError(t, os.WriteFile(later, []byte(old.run(step("events --after", "52000", position))), 0o600))
	require.Equal(t, cli.ExitGood, old.end())
	undone := startBackedUp(t, dir, to)
	undone.run(step("publish later"))
	require.Regexp(t, `acme +5 +7.5 +492.5 +492.5\nother +5 +7.5 +492.5 +492.5\n`, undone.run("meter show wallet"))

	require.Regexp(t, `undone\s+an\s+erasure`, do(t, "", strings.Fields(export+" --targets "+undone.url)...).err)
	for path := range lakeOf(t, lake) {
		if intact[path] == "" {
			require.NoError(t, os.Remove(path))
		}
	}
	require.NoError(t, os.Remove(filepath.Join(lake, ".oncelog-export.state")))
	undone.run(step("export .*--resume"))
	var exported []string
	for _, lines := range lakeOf(t, lake) {
		exported = append(exported, strings.Fields(lines)...)
	}
	require.Len(t, exported, 10)
	require.ElementsMatch(t, strings.Fields(undone.run("events --topic usage --output json")), exported)
}

func TestAfterAnUndoANoticeKeepsItsWebhookID(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	to, dir, later := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "later.jsonl")
	old := startBackedUp(t, t.TempDir(), to)
	old.run("meter create calls --topic call")
	old.run("meter thresholds calls --notices billing --total 1")
	before := time.Now().Format(time.RFC3339Nano)
	old.run("publish --topic order {}")
	old.run("erase 1 --yes") // so the cause will get another position
	old.run("publish --topic call {}")
	old.run("publish --topic billing --source oncelog --event-id mine {}")
	old.awaitCopied("4")
	firstID, first := deliverNotice(t, old.url)
	require.Contains(t, first, `"cause":2`)

	out := good(t, "", "backup", "restore", "--from", to, "--data-dir", dir, "--until", before)
	require.NoError(t, os.WriteFile(later, []byte(old.run(captured(t, `oncelog (events .*) >later`, out)[0])), 0o600))
	require.Equal(t, cli.ExitGood, old.end())
	undone := startBackedUp(t, dir, to)
	publish := strings.Fields(commandOf(t, "recovery.md", "publish later", "later.jsonl", later) + " --targets " + undone.url)
	for _, want := range []string{"stored 2, duplicates 0, conflicts 0", "stored 0, duplicates 2, conflicts 0"} {
		require.Regexp(t, "^left out 1 saved notice, .*\n"+want+"\n$", do(t, "", publish...).err)
	}
	secondID, second := deliverNotice(t, undone.url)
	require.Contains(t, second, `"cause":1`)
	require.Equal(t, captured(t, `"event_id":"(.*?)"`, first), captured(t, `"event_id":"(.*?)"`, second))
	require.Equal(t, firstID, secondID)

	lost := `{"topic":"billing","event_id":"calls/lost","source":"oncelog","timestamp":"2026-12-01T00:00:00Z","payload":{"notice":{"meter":"calls"}}}`
	require.Regexp(t, "didn't come back.*\n  line 1: calls/lost\n", do(t, lost, "publish", "-", "--targets", undone.url).err)
}

// deliverNotice sends a node's first notice to a webhook, and returns what the receiver got.
func deliverNotice(t *testing.T, url string) (webhookID, body string) {
	t.Helper()
	var got clitest.Buffer
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		_, _ = fmt.Fprintf(&got, "%s %s\n", r.Header.Get("Webhook-Id"), text)
	}))
	defer receiver.Close()
	worker := startCommand(t, "consume", "warnings", "--where", "notice", "--to", receiver.URL, "--targets", url)
	defer worker.end()
	return got.Find(t, `^(\S+) `), got.Find(t, ` (.+)`)
}

func TestARestorePrintsTheCommandsThatItLeavesOut(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	to := t.TempDir()
	old := startBackedUp(t, t.TempDir(), to)
	for range 4 {
		old.run(`publish --topic order {}`)
	}
	before := time.Now().Format(time.RFC3339Nano)
	old.run(`publish --topic used {}`)
	rejected := "meter create rejected --topic usage --sum usd --grants used --targets " + old.url
	require.NotZero(t, do(t, "", strings.Fields(rejected)...).status)
	var want []string
	for _, line := range []string{
		"erase 1 3-4 --reason ticket --yes",
		"meter create m --topic a --topic b --where x=1 --sum n --by c --by d --window day --zone Europe/Berlin",
		"meter create several --topic a --zone UTC --also-sum a --also-sum b --min c --max d --avg e --last f",
		"meter create wallet --topic usage --sum usd --by customer --zone UTC --grants grant --after 0",
		"meter thresholds wallet --notices billing --percent 80 --percent 95 --balance 2 --new-rules",
		"meter thresholds wallet --off",
		"meter forget m --where d=VALUE --reason ticket --yes",
		"meter remove m --yes",
		"retention set sensor --max-age 720h0m0s --max-events 9 --max-bytes 5000000 --yes",
		"retention set --forever -- -odd",
		"retention remove sensor --yes",
	} {
		command, rest, _ := strings.Cut(line, " -- ")
		good(t, "", strings.Fields(command+" --timeout 1m --targets "+old.url+" -- "+rest)...)
		want = append(want, "oncelog "+strings.TrimSuffix(line, " --yes"))
	}
	good(t, "{}", "schema", "set", "a", "-", "--targets", old.url)
	old.run("schema remove a")
	old.run("erase 2, 5 --yes") // another event will get position 5
	old.run("erase 5 --yes")
	want = append(want, "printf %s '{}' | oncelog schema set a -", "oncelog schema remove a", "oncelog erase 2")
	require.Equal(t, cli.ExitGood, old.end())
	require.Equal(t, want, captured(t, `(?m)^    (\S.*)`, restoreOf(t, to, "--until", before)))
}

func TestADrillCanBeAuditedAndRepeated(t *testing.T) {
	t.Parallel()
	to, original, drill := t.TempDir(), t.TempDir(), t.TempDir()
	production := startBackedUp(t, original, to)
	production.run(`publish --topic order {}`)
	require.Equal(t, cli.ExitGood, production.end())
	through := captured(t, `through +(\S+),`, good(t, "", "backup", "inspect", to))[0]
	assert.Contains(t, do(t, "", "backup", "restore", "--from", to, "--data-dir", t.TempDir(), "--until", through).out,
		"through position 1, as of "+through)

	out := good(t, "", "backup", "restore", "--from", to, "--data-dir", drill, "--cluster-name", "drill")
	require.Contains(t, out, "recorded the same digest")
	for _, dir := range []string{original, drill} {
		require.Contains(t, out, captured(t, `data digest +(\w{64})`, good(t, "", "verify", "--data-dir", dir))[0])
	}
}

func TestARestoreTakesTheNodesVariables(t *testing.T) {
	testenv.Long(t)
	to := t.TempDir()
	for _, name := range []string{"blue", "green"} {
		require.Equal(t, cli.ExitGood, startBackedUp(t, t.TempDir(), to, "--cluster-name", name).end())
	}
	t.Setenv("ONCELOG_CLUSTER_NAME", "green")
	require.Contains(t, restoreOf(t, to), `backups of the cluster "green"`)
	require.Contains(t, restoreOf(t, to, "--cluster-name", "blue"), `backups of the cluster "blue"`)
	t.Setenv("ONCELOG_AWS_ROLE", "perhaps")
	require.Contains(t, do(t, "", "backup", "restore", "--from", to).err, "ONCELOG_AWS_ROLE: must be")
	require.Contains(t, do(t, "", "backup", "inspect", "s3://").err, "ONCELOG_AWS_ROLE: must be")
}
