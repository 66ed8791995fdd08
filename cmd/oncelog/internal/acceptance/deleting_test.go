package acceptance

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestAScriptNeedsYesBeforeARuleRemovesEvents(t *testing.T) {
	t.Parallel()
	run := runsAtNewNode(t)
	for range 3 {
		run(cli.ExitGood, "publish -t usage {}")
	}
	require.Regexp(t, "(?s)about 2 events.*add --yes", run(cli.ExitUsage, "retention set --max-events 1").err)
	require.Contains(t, run(cli.ExitGood, "retention").out, "no rules")

	run(cli.ExitGood, "retention set usage --max-events 3")
	run(cli.ExitGood, "retention set --max-events 1")
	require.Regexp(t, "(?s)about 2 events.*add --yes", run(cli.ExitUsage, "retention remove usage").err)
	require.Contains(t, run(cli.ExitGood, "retention").out, "usage")
	run(cli.ExitGood, "retention remove usage --yes")
}

func TestAScriptNeedsYesBeforeAMeterLosesRows(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	run := runsAtNewNode(t)
	for _, line := range []string{
		createWallet, "meter create hourly -t call --window hour", "meter create calls -t call", "meter create others -t other",
		"publish -t call --timestamp 5h {}", "publish -t call {}", "meter keep hourly 1d",
	} {
		run(cli.ExitGood, line)
	}
	for _, line := range []string{"meter keep hourly 1h", "meter remove wallet"} {
		assert.Contains(t, run(cli.ExitUsage, line).err, "add --yes", line)
	}
	require.Regexp(t, "(?s)kept for 1d.*wallet", run(cli.ExitGood, "meter").out)
	run(cli.ExitGood, "meter keep hourly 1h --yes")
	run(cli.ExitGood, "meter remove wallet --yes")
	run(cli.ExitGood, "meter remove hourly")

	run(cli.ExitGood, "retention set call --max-events 1 --yes")
	testenv.Eventually(t, func() bool {
		return strings.Count(run(cli.ExitGood, "events -t call -o json").out, "\n") == 1
	}, time.Minute, pollInterval, "retention removes the first event")
	require.Regexp(t, "retention has removed.*add --yes", run(cli.ExitUsage, "meter remove calls").err)
	run(cli.ExitGood, "meter remove others")
}

// This node can't count, so any setting may remove something, as it does while a node is still trimming.
func TestOnlyAStricterSettingNeedsYes(t *testing.T) {
	t.Parallel()
	const meter = `"topics":["t"],"window":"hour","zone":"UTC","keep":"5h","ready":true`
	bodies := map[string]string{
		"/retention": `[{"max_age_seconds":7200},{"topic":"logs.*","max_age_seconds":3600,"keep_keys_seconds":7200},` +
			`{"topic":"long","forever":true},{"topic":"paused","max_events":9,"resting":true},{"topic":"short","max_age_seconds":600}]`,
		"/meters/m":      `{"name":"m",` + meter + `}`,
		"/meters/paused": `{"name":"paused","paused":true,` + meter + `}`,
	}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		body, ok := bodies[strings.TrimSuffix(r.URL.Path, "/keep")]
		if !ok {
			failure := wire.ProblemOf(oncelog.ErrTooManyGroups)
			w.WriteHeader(failure.Status)
			body = string(wire.AppendProblem(nil, &failure))
		}
		_, _ = io.WriteString(w, body)
	}))
	defer node.Close()
	for line, needsYes := range map[string]bool{
		"retention set --max-age 2h":                       false,
		"retention set --max-age 3h":                       false,
		"retention set new --max-age 2h":                   false,
		"retention set logs.* --max-age 1h --keep-keys 2h": false,
		"retention set paused --forever":                   false,
		"retention remove short":                           false,
		"meter keep m 5h":                                  false,
		"meter keep m forever":                             false,
		"retention set --max-age 1h":                       true,
		"retention set --max-age 3h --max-events 9":        true,
		"retention set logs.* --max-age 1h --keep-keys 1h": true,
		"retention set paused --max-events 9":              true,
		"retention remove long":                            true,
		"meter keep m 4h":                                  true,
		"meter keep paused 5h":                             true,
		"meter remove m":                                   true,
	} {
		args := strings.Fields(line + " --targets=" + node.URL)
		r := do(t, "", args...)
		assert.Equal(t, needsYes, r.status != cli.ExitGood, "%s: %s", line, r.err)
		assert.Equal(t, needsYes, strings.Contains(r.err, "add --yes"), "%s: %s", line, r.err)
		good(t, "", append(args, "--yes")...)
	}
}

func TestADeploymentCanBeRepeatedWithoutYes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	run := runsAtNewNode(t)
	for range 3 {
		run(cli.ExitGood, "publish -t logs.web --timestamp 5h {}")
	}
	file := saveDefinitions(t, "[retention.call]\nmax-age = '360s'\n[meter.calls]\ntopic = 'call'")
	deploy := func(yes, allowLoss string) {
		for _, line := range []string{
			createWallet + " --where status!=500", "meter change wallet --where status!=500 --where topic!=batch",
			"meter create hourly -t logs.* --window hour", "meter keep hourly 1h" + yes,
			"retention set logs.* --max-events 1 --keep-keys 7d" + yes, "retention set --max-age 30d", "apply " + file + allowLoss,
		} {
			run(cli.ExitGood, line)
		}
	}
	deploy(" --yes", " --allow-loss")
	deploy("", "")
	exported := saveDefinitions(t, run(cli.ExitGood, "definitions").out)
	require.Equal(t, "the cluster matches the file\n", run(cli.ExitGood, "apply "+exported).out)
	runsAtNewNode(t)(cli.ExitGood, "apply --allow-loss "+exported)
}
