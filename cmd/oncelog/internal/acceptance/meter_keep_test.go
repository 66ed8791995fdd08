package acceptance

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestMeterKeepSaysWhatItRemoves(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	args := func(line string) []string { return strings.Fields(line + " --targets=" + address) }
	said := func(line string) string {
		r := do(t, "", args(line)...)
		return strings.Join(strings.Fields(r.out+r.err), " ")
	}
	publish := func(age time.Duration) {
		good(t, "", args("publish -t call {} --timestamp "+time.Now().Add(-age).Format(time.RFC3339))...)
	}
	require.Contains(t, said("meter create rpm -t call --window minute"), "--keep must be a duration")
	good(t, "", args("meter create rpm -t call --window minute --keep 5h")...)
	for _, hours := range []time.Duration{0, 3, 4} {
		publish(hours * time.Hour)
	}
	require.Contains(t, said("meter"), "per minute, kept for 5h")
	require.Contains(t, said("meter create rpm -t call --window 1m --keep 1h"), "still has --keep 5h; this changes it: oncelog meter keep rpm 1h")
	require.NotContains(t, said("meter create rpm -t call --window 1m --keep 300m"), "warning")
	require.NotContains(t, said("meter create fine -t other --window minute --keep 1y"), "warning")
	require.NotContains(t, said("meter keep rpm 90m --dry-run"), "m means minutes")
	for _, wrong := range []string{"meter keep rpm", "meter keep rpm forever", "meter keep rpm 2"} {
		require.Equal(t, cli.ExitUsage, do(t, "", args(wrong)...).status, wrong)
	}

	require.JSONEq(t, `{"dry_run":true,"meter":"rpm","windows":2,"events":2}`, good(t, "", args("meter keep rpm 1h --dry-run -o json")...))
	require.Contains(t, said("meter keep rpm 1d --dry-run"), "for 1 day removes no windows now")
	require.Contains(t, said("meter keep rpm 1h --yes"), "permanently remove up to 2 windows with the totals of 2 events")
	require.Eventually(t, func() bool { return do(t, "", args("meter show rpm --at 2h")...).status != cli.ExitGood }, time.Minute, 10*time.Millisecond)
	require.Regexp(t, `the totals begin at \S+, because earlier windows expire`, said("meter show rpm"))
	require.Contains(t, said("meter show rpm --at 30m"), "--at selects one window (minute)")
	publish(3 * time.Hour)
	require.Contains(t, said("meter show rpm"), `1 event arrived after the window had expired; see "oncelog get 4"`)
	require.NotContains(t, said("meter show rpm --at now"), "expired", "a late event belongs to no window that is kept")
	require.NotContains(t, said("meter create rpm -t call --window minute --keep 1h"), "expired")
}

func TestMinutesThatLookLikeMonthsAreRejected(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	run := runsAtNewNode(t)
	run(cli.ExitGood, "meter create daily -t call --window day")
	run(cli.ExitGood, "meter create rpm -t call --window minute --keep 6m")
	before := run(cli.ExitGood, "definitions").out
	for line, remedy := range map[string]string{
		"retention set --max-age 6m --yes":                  "180d, and for minutes, write 360s",
		"retention set a --max-age 1y6m --dry-run":          "number of days",
		"retention set a --max-age 1y --keep-keys 1y6m":     `--keep-keys "1y6m"`,
		"meter create monthly -t a --window 30d --keep 12m": "1y, and for minutes, write 720s",
		"meter keep daily 18m --yes":                        "540d",
		"meter keep rpm 1y6m":                               "number of days",
	} {
		assert.Contains(t, run(cli.ExitUsage, line).err, remedy, line)
	}
	for _, text := range []string{
		"retention.a.max-age = '36m'",
		"retention.a.max-age = '13m'",
		"retention.a.max-age = '60m'",
		"meter.daily = {topic = 'call', window = 'day', keep = '3m'}",
		"meter.monthly = {topic = 'call', window = 'month', keep = '24m'}",
	} {
		assert.Regexp(t, "definitions.toml:1: .*m means minutes", run(cli.ExitFailed, "apply --allow-loss "+saveDefinitions(t, text)).err)
	}
	require.Equal(t, before, run(cli.ExitGood, "definitions").out)

	// Each second line repeats what exists.
	for _, line := range []string{
		"retention set a --max-age 360s", "retention set a --max-age 6m",
		"meter keep daily 180s", "meter keep daily 3m",
		"meter create monthly -t a --window month --keep 720s", "meter create monthly -t a --window month --keep 12m",
		"retention set b --max-age 5m",
		"apply " + saveDefinitions(t, "retention.a.max-age = '6m'\nmeter.daily = {topic = 'call', window = 'day', keep = '3m'}"),
	} {
		assert.NotContains(t, run(cli.ExitGood, line).err, "m means minutes", line)
	}
	exported := run(cli.ExitGood, "definitions").out
	require.Regexp(t, `(?s)keep = "180s".*keep = "720s".*keep = "6m".*max-age = "360s".*max-age = "5m"`, exported)
	run(cli.ExitGood, "apply --check --strict "+saveDefinitions(t, exported))
	runsAtNewNode(t)(cli.ExitGood, "apply --allow-loss "+saveDefinitions(t, exported))
}

func TestAWindowOfMinutesThatLooksLikeMonthsIsRejected(t *testing.T) {
	t.Parallel()
	address, log := startNode(t)
	args := func(line string) []string { return strings.Fields(line + " --targets=" + address) }
	budget := oncelog.Meter{Name: "budget", Topics: []string{"call"}, Window: "3m", Keep: "1y"}
	const create, remedy = "meter create budget -t call --keep 1y --window ", "write month, and for minutes, write 180s"
	apply := "apply " + saveDefinitions(t, "meter.budget = {topic = 'call', window = '3m', keep = '1y'}")

	_, err := log.CreateMeter(t.Context(), budget)
	require.ErrorIs(t, err, oncelog.ErrInvalid)
	require.ErrorContains(t, err, remedy)
	for line, status := range map[string]int{create + "3m": cli.ExitUsage, apply: cli.ExitFailed, apply + " --dry-run": cli.ExitFailed} {
		r := do(t, "", args(line)...)
		require.Equal(t, status, r.status, line)
		require.Contains(t, r.err, remedy, line)
	}
	require.Contains(t, good(t, "", args("meter")...), "no meters")

	good(t, "", args("meter create rpm -t call --window 1m --keep 1d")...)
	good(t, "", args(create+"180s")...)
	// The meter exists now, so its definition can be repeated in any spelling.
	good(t, "", args(create+"3m")...)
	good(t, "", args(apply)...)
	_, err = log.CreateMeter(t.Context(), budget)
	require.NoError(t, err)
	exported := saveDefinitions(t, good(t, "", args("definitions")...))
	good(t, "", args("apply --check --strict "+exported)...)
	runsAtNewNode(t)(cli.ExitGood, "apply "+exported)
}

func TestMeterCommandsPassOnTheDoubtsOfANode(t *testing.T) {
	t.Parallel()
	const status = `{"name":"m","topics":["t"],"window":"day","ready":true,"rows":7,"rows_outdated":true,"warning":"the disk is full"}`
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		body := status
		if r.URL.Path == "/meters" {
			body = "[" + status + "]"
		}
		_, _ = io.WriteString(w, body)
	}))
	defer server.Close()
	for line, want := range map[string]string{
		"meter":                "m has changed since its rows were counted",
		"meter keep m forever": "warning: the disk is full",
		"meter create m -t t":  "warning: the disk is full",
	} {
		assert.Contains(t, do(t, "", append(strings.Fields(line), "--targets", server.URL)...).err, want, line)
	}
}

func TestTheHelpSaysWhichCommandsDestroyDataWithoutATerminal(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"retention set", "retention remove", "meter keep", "meter remove"} {
		assert.Contains(t, good(t, "", strings.Fields(command+" --help")...), "Without a terminal", command)
	}
}

func TestRetentionConfirmAlsoConfirmsTheKeepOfMeters(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	file, restored := filepath.Join(t.TempDir(), "events.backup"), filepath.Join(t.TempDir(), "new")
	good(t, "", "meter", "create", "rpm", "-t", "call", "--window=minute", "--keep=5h", "--targets", address)
	good(t, "", "backup", "save", file, "--targets", address)
	good(t, "", "backup", "restore", file, "--data-dir", restored)
	to := "--targets=" + startCommand(t, append(serveArgs(restored), "--cluster-name", "copy")...).err.Find(t, `serves (http://[0-9.:]+);`)
	require.Contains(t, do(t, "", "retention", to).err, "The meter rpm has --keep 5h, which is paused")
	require.Contains(t, good(t, "", "meter", to), "keep paused")
	require.Contains(t, good(t, "", "status", to), `run "oncelog retention confirm"`)
	require.Contains(t, do(t, "", "retention", "confirm", to).err, "the rows of the meter rpm expire after 5h again")
	require.NotContains(t, good(t, "", "meter", to), "paused")
}
