//go:build long

package acceptance

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/testkit/postgrestest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// guideBlock returns the first block of docs/outbox.md that has a language and contains a text.
func guideBlock(t *testing.T, language, text string, replacements ...string) string {
	t.Helper()
	page, err := os.ReadFile(repository + "/docs/outbox.md")
	require.NoError(t, err)
	for _, block := range regexp.MustCompile("(?s)```(\\w+)\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		if block[1] == language && strings.Contains(block[2], text) {
			return strings.NewReplacer(replacements...).Replace(block[2])
		}
	}
	require.FailNow(t, "the guide has no such block", text)
	return ""
}

// pythonWith returns Debian's Python, whichever one comes first on PATH, because the modules belong to it.
func pythonWith(t *testing.T, modules ...string) string {
	const python = "/usr/bin/python3"
	for _, module := range modules {
		if exec.CommandContext(t.Context(), python, "-c", "import "+module).Run() != nil {
			missing := "this test needs a module: apt-get install python3-" + module
			require.Empty(t, os.Getenv("CI"), missing)
			t.Skip(missing)
		}
	}
	return python
}

// The guide's commands run as they are, with the roles and the unit's command of its section about production.
func TestTheGuideToTheOutbox(t *testing.T) {
	t.Parallel()
	python := pythonWith(t, "psycopg")
	server, dir := postgrestest.New(t), t.TempDir()
	for _, sql := range []string{"CREATE DATABASE shop", "CREATE DATABASE reports", "CREATE USER app", "CREATE USER relay"} {
		server.Query(sql)
	}
	program, err := os.Executable()
	require.NoError(t, err)
	for name, file := range map[string]string{"oncelog": program, "psql": postgrestest.Psql(t), "python3": python} {
		require.NoError(t, os.Symlink(file, filepath.Join(dir, name)))
	}
	require.NoError(t, os.WriteFile(filepath.Join(dir, "shop.py"), []byte(guideBlock(t, "python", "place_order")), 0o600))
	secret := filepath.Join(dir, "secret")
	good(t, "", "secret", "new", secret)
	target := startCommand(t, append(serveArgs(filepath.Join(dir, "n1")), "--cluster-secret-file", secret)...).err.Find(t, `n1 serves (https://[0-9.:]+);`)

	shell := func(script string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "PGHOST="+server.Host(), "PGUSER=postgres",
			"ONCELOG_TARGETS="+target, "ONCELOG_CLUSTER_SECRET_FILE="+secret)
		return cmd
	}
	run := func(script string) string {
		output, err := shell(script).CombinedOutput()
		require.NoError(t, err, "%s\n%s", script, output)
		return string(output)
	}
	start := func(script string) (stop func()) {
		var said clitest.Buffer
		cmd := shell(script)
		cmd.Stderr = &said
		require.NoError(t, cmd.Start())
		said.Find(t, `press Ctrl-C to stop`)
		return func() {
			require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
			require.NoError(t, cmd.Wait(), said.String())
		}
	}
	// Dates and ages differ.
	words := func(text string) string {
		return strings.Join(strings.Fields(regexp.MustCompile(`\d{4}-\d\d-\d\d|\d+s`).ReplaceAllString(text, "")), " ")
	}
	awaitOutput := func(script, want string) {
		testenv.Eventually(t, func() bool { return words(run(script)) == words(want) }, time.Minute, pollInterval, script)
	}

	run(guideBlock(t, "sh", "relay schema"))
	// The orders must fall on one day, even if the test runs at midnight.
	run(`psql -q shop -c "ALTER TABLE oncelog_outbox ALTER timestamp SET DEFAULT '2027-01-05'"`)
	require.Equal(t, words(guideBlock(t, "text", "waiting")), words(run(guideBlock(t, "sh", "shop.py"))))
	stop := start("exec " + guideBlock(t, "sh", "relay --from"))
	awaitOutput(guideBlock(t, "sh", "aggregate"), guideBlock(t, "text", "sum(total)"))
	stop()
	defer start(guideBlock(t, "sh", "consume", "oncelog consume", "exec oncelog consume"))()
	const revenue = `psql -At reports -c 'SELECT total FROM revenue'`
	awaitOutput(revenue, "42.00")

	run(`psql -q -v ON_ERROR_STOP=1 shop <<'END'` + "\n" + guideBlock(t, "sql", "GRANT") + "END")
	run(guideBlock(t, "text", "token create", "/etc/oncelog", dir))
	unit := guideBlock(t, "ini", "ExecStart", "/usr/local/bin/", "", "/etc/oncelog", dir, "db.example.com", "", ":9464", "127.0.0.1:0",
		"https://n1:8080,https://n2:8080,https://n3:8080", target)
	require.NotContains(t, unit, "--new-log")
	defer start("unset ONCELOG_CLUSTER_SECRET_FILE; exec " + regexp.MustCompile(`ExecStart=((?:.*\\\n)*.*)`).FindStringSubmatch(unit)[1])()
	run(`psql -q -U app shop -c "INSERT INTO oncelog_outbox (topic, payload) VALUES ('order', '{\"total\": 8}') RETURNING id"`)
	awaitOutput(revenue, "50.00")
}
