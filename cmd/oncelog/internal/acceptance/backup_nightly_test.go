package acceptance

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	backupcmd "github.com/oncelog/oncelog/cmd/oncelog/internal/command/backup"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/backup"
)

// timerCommand returns the arguments that the timer's service passes to the program, with dir in
// place of the directory that systemd creates for it.
func timerCommand(t *testing.T, dir string) []string {
	t.Helper()
	return unitCommand(t, "oncelog-backup.service", dir)
}

// unitCommand does the same for any service.
func unitCommand(t *testing.T, service, dir string) []string {
	t.Helper()
	unit, err := os.ReadFile(repository + "/cluster/deploy/" + service)
	require.NoError(t, err)
	setting := func(prefix string) string {
		found := regexp.MustCompile(`(?m)^` + prefix + `(.*)$`).FindStringSubmatch(string(unit))
		require.NotNil(t, found, prefix)
		return found[1]
	}
	line := os.Expand(setting("ExecStart=/usr/local/bin/oncelog "), func(variable string) string {
		return setting("Environment=" + variable + "=")
	})
	words, state := strings.Fields(line), "/var/lib/"+setting("StateDirectory=")
	i := slices.Index(words, "--dir") + 1
	require.True(t, strings.HasPrefix(words[i]+"/", state+"/"), "the service can only write to %s", state)
	words[i] = dir + strings.TrimPrefix(words[i], state)
	return words
}

func replaceWord(t *testing.T, words []string, old, by string) []string {
	t.Helper()
	require.Contains(t, words, old)
	words[slices.Index(words, old)] = by
	return words
}

// eventsOfBackups verifies the files in dir that aren't hidden, and returns how many events each has.
func eventsOfBackups(t *testing.T, dir string) (events []uint64) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "[^.]*"))
	require.NoError(t, err)
	for _, path := range paths {
		f, err := backup.Open(t.Context(), path)
		require.NoError(t, err)
		require.NoError(t, f.Close())
		events = append(events, f.Events)
	}
	return events
}

// lastBackupOutcome returns "success", "failure" or "", as the alerts read it from a node's metrics.
func lastBackupOutcome(t *testing.T, node string) string {
	t.Helper()
	return lastOutcome(t, node, `oncelog_backup_last_(\w+)_timestamp_seconds`)
}

// lastOutcome does the same for the series that match a pattern, whose group is the outcome.
func lastOutcome(t *testing.T, node, pattern string) (outcome string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, node+"/metrics", http.NoBody)
	require.NoError(t, err)
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	series := regexp.MustCompile(`(?m)^` + pattern + ` (.+)$`)
	latest := 0.0
	for _, found := range series.FindAllStringSubmatch(string(text), -1) {
		at, err := strconv.ParseFloat(found[2], 64)
		require.NoError(t, err)
		if at > latest {
			latest, outcome = at, found[1]
		}
	}
	return outcome
}

// startProxy returns the URL of a proxy for a node, which lets change modify the responses for a path.
func startProxy(t *testing.T, node, path string, change func(*http.Response)) string {
	t.Helper()
	address, err := url.Parse(node)
	require.NoError(t, err)
	proxy := httputil.NewSingleHostReverseProxy(address)
	proxy.Transport = &http.Transport{DisableKeepAlives: true}
	proxy.ModifyResponse = func(res *http.Response) error {
		if res.Request.URL.Path == path {
			change(res)
		}
		return nil
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(server.Close)
	return server.URL
}

func TestTheTimerKeepsSevenBackups(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	node, _ := startNode(t)
	dir := t.TempDir()
	timer := func(target string) result { return do(t, "", append(timerCommand(t, dir), "--targets", target)...) }

	good(t, "", "backup", "save", filepath.Join(t.TempDir(), "by hand"), "--targets", node)
	require.Empty(t, lastBackupOutcome(t, node), "a single backup must not turn the alerts on")
	for night := 1; night <= 9; night++ {
		good(t, "", "publish", "--targets", node, "--topic", "night", fmt.Sprintf(`{"night": %d}`, night))
		f := timer(node)
		require.Equal(t, cli.ExitGood, f.status, f.err)
		require.Equal(t, night > 7, strings.Contains(f.out, "\nremoved "+dir), f.out)
	}
	lastSeven := []uint64{3, 4, 5, 6, 7, 8, 9}
	require.ElementsMatch(t, lastSeven, eventsOfBackups(t, dir))
	require.Equal(t, "success", lastBackupOutcome(t, node))

	// In both failures, the node sends a good backup.
	for says, change := range map[string]func(*http.Response){
		"corrupt data": func(res *http.Response) {
			content, _ := io.ReadAll(res.Body)
			_ = res.Body.Close()
			content[len(content)/2] ^= 1
			res.Body = io.NopCloser(bytes.NewReader(content))
		},
		"free some space": func(res *http.Response) {
			res.ContentLength = -1 // makes the proxy send the header immediately
			res.Header.Set("Content-Length", strconv.FormatInt(1<<60, 10))
		},
	} {
		f := timer(startProxy(t, node, "/backup", change))
		require.Equal(t, cli.ExitFailed, f.status, f.err)
		require.Contains(t, f.err, says)
		require.ElementsMatch(t, lastSeven, eventsOfBackups(t, dir))
		require.Equal(t, "failure", lastBackupOutcome(t, node))
	}

	require.Equal(t, cli.ExitGood, timer(node).status)
	require.ElementsMatch(t, []uint64{4, 5, 6, 7, 8, 9, 9}, eventsOfBackups(t, dir))
	running, err := backup.OpenRotation(dir)
	require.NoError(t, err)
	defer func() { require.NoError(t, running.Close()) }()
	require.Contains(t, timer(node).err, "another nightly backup is running")
	require.Equal(t, "success", lastBackupOutcome(t, node))
}

func TestNightlyBackupsReportToEachNode(t *testing.T) {
	t.Parallel()
	first, _ := startNode(t)
	second, _ := startNode(t)
	earlier := startProxy(t, first, "/backup/reports", func(res *http.Response) { res.StatusCode = http.StatusNotFound })
	nightly := func(dir string, targets ...string) result {
		return do(t, "", "backup", "nightly", "--dir", dir, "--targets", strings.Join(targets, ","))
	}

	f := nightly(filepath.Join(os.DevNull, "unwritable"), first, second)
	require.Equal(t, cli.ExitFailed, f.status)
	require.Equal(t, "failure", lastBackupOutcome(t, first))
	require.Equal(t, "failure", lastBackupOutcome(t, second))

	f = nightly(t.TempDir(), earlier)
	require.Equal(t, cli.ExitGood, f.status, f.err)
	require.Contains(t, f.err, "warning: no node has recorded this backup's outcome")
	require.NotContains(t, nightly(t.TempDir(), earlier, second).err, "warning")
}

// The CronJob's container works with its arguments and variables alone, against a node with a secret.
func TestTheCronJobSavesABackup(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(repository + "/cluster/deploy/kubernetes-backup.yaml")
	require.NoError(t, err)
	_, containers, _ := strings.Cut(string(text), "containers:\n")
	containers, _, _ = strings.Cut(containers, "  volumes:\n")
	var job []struct {
		Args []string
		Env  []struct{ Name, Value string }
	}
	require.NoError(t, yaml.Unmarshal([]byte(containers), &job))

	dir, secret := t.TempDir(), filepath.Join(t.TempDir(), "cluster.secret")
	good(t, "", "secret", "new", secret)
	node := startCommand(t, append(serveArgs(t.TempDir()), "--cluster-secret-file", secret)...)
	here := map[string]string{cli.TargetsVariable: node.err.Find(t, `serves (https://[0-9.:]+)`), cli.SecretFileVariable: secret}
	program, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), program, append(replaceWord(t, job[0].Args, "/backups", dir), "--output", "json")...)
	cmd.Env = []string{programVariable + "=1"}
	for _, e := range job[0].Env {
		cmd.Env = append(cmd.Env, e.Name+"="+cmp.Or(here[e.Name], e.Value))
	}
	var said strings.Builder
	cmd.Stderr = &said
	printed, err := cmd.Output()
	require.NoError(t, err, "%s", &said)
	require.NotContains(t, said.String(), "warning")
	var report backupcmd.NightlyReport
	require.NoError(t, json.Unmarshal(printed, &report))
	require.FileExists(t, report.File)
	require.Len(t, eventsOfBackups(t, dir), 1)
}

func TestNightlyBackupUsage(t *testing.T) {
	t.Parallel()
	for want, args := range map[string][]string{
		"--dir is required":            {},
		"--keep 0: must be at least 1": {"--dir", t.TempDir(), "--keep", "0"},
	} {
		f := do(t, "", append([]string{"backup", "nightly"}, args...)...)
		require.Equal(t, cli.ExitUsage, f.status, f.err)
		require.Contains(t, f.err, want)
	}
}

func TestANightlyBackupCountsEventsAsInspectDoes(t *testing.T) {
	t.Parallel()
	node, _ := startNode(t)
	target := "--targets=" + node
	good(t, "{}\n{}\n", "publish", "--topic=a", "--lines", "--source=shop", "-", target)
	require.Contains(t, good(t, "", "backup", "nightly", "--dir", t.TempDir(), target), ": 2 events, ")
	good(t, "", "erase", "1", "--yes", target)
	require.Contains(t, good(t, "", "backup", "nightly", "--dir", t.TempDir(), target), ": 2 events (1 retained), ")
}
