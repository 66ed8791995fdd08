package acceptance

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestPreviewsJudgeEachTopicOfAMeter(t *testing.T) {
	t.Parallel()
	run := runsAtNewNode(t)
	said := func(line string) string { return run(cli.ExitGood, line).err }
	said(`publish -t usage {"usd":5,"status":200}`)
	said(`publish -t batch {"usd":5}`)
	said(`publish -t images {"price":5,"status":200}`)
	said("retention set batch --max-age 1d --keep-keys 2d --yes")
	assert.NotContains(t, said("meter create m -t usage --sum usd --where status<400"), "warning")

	const keys = "\ntopic = ['usage', 'batch', 'images']\nsum = 'usd'\nwhere = ['status<400']"
	for _, line := range []string{
		"apply --dry-run --allow-loss " + saveDefinitions(t, "[meter.m]"+keys),
		"apply --dry-run " + saveDefinitions(t, "[meter.new]"+keys),
		"meter create new -t usage,batch,images --sum usd --where status<400",
		"meter change m -t usage,batch,images",
	} {
		warnings := said(line)
		assert.Contains(t, warnings, `"status<400": in the topic batch, none of the newest events would count`, line)
		assert.Contains(t, warnings, `sum "usd": in the topic images, `, line)
		assert.Regexp(t, "keys of batch can expire.*twice", warnings, line)
		assert.NotContains(t, warnings, "topic usage", line)
	}
	assert.NotRegexp(t, "in the topic|expire", said("meter change m --where status<400 --where topic!=batch"))
	assert.NotContains(t, said("meter create errors -t usage,images --where status>=500"), "warning")
}

func TestCommandsAskBeforeABalanceStopsPublishers(t *testing.T) {
	t.Parallel()
	run := runsAtNewNode(t)
	run(cli.ExitGood, `publish -t order {"points":1}`)
	run(cli.ExitGood, `publish -t order {"usd":5}`)
	run(cli.ExitGood, "meter create visits -t visit --sum points --grants gift")
	const create, change = "meter create points -t order --sum points --grants bonus", "meter change visits -t visit,order"
	apply := "apply " + saveDefinitions(t, "meter.points = {topic = 'order', sum = 'points', grants = 'bonus'}")
	for line, status := range map[string]int{
		create: cli.ExitUsage, change: cli.ExitUsage, apply: cli.ExitFailed,
		create + " --dry-run": cli.ExitGood, change + " --dry-run": cli.ExitGood, apply + " --dry-run --allow-loss": cli.ExitGood,
	} {
		r := run(status, line)
		assert.Regexp(t, `rejects? 1 of 2 recent events`, r.out+r.err, line)
	}
	run(cli.ExitGood, `publish -t order {"usd":6}`)

	run(cli.ExitGood, change+" --where points")
	run(cli.ExitGood, `publish -t order {"usd":7}`)
	run(cli.ExitGood, create+" --yes")
	run(cli.ExitFailed, `publish -t order {"usd":8}`)
	assert.Empty(t, run(cli.ExitGood, create).err, "a deployment repeats it")
}

func TestMeterCommandsWorkWithNodesThatLackDryRuns(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	target, err := url.Parse(address)
	require.NoError(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("dry_run") {
			proxy.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusBadRequest)
		_, _ = io.WriteString(w, `{"status":400,"code":"bad_request","detail":"unknown parameter \"dry_run\""}`)
	}))
	defer old.Close()
	s := shop{t, "--targets=" + old.URL}
	const says = "the nodes lack dry runs"
	s.run("meter create a -t usage --dry-run", cli.ExitGood, says)
	s.run("meter", cli.ExitGood, "no meters")
	s.run("meter create a -t usage", cli.ExitGood, says, "is ready")
	s.run("meter change a -t usage,batch", cli.ExitGood, says, "usage, batch")
	s.run("apply "+saveDefinitions(t, "meter.b.topic = 'usage'"), cli.ExitGood, says, "applied 1 change")
	s.run("meter create c -t usage --window 6m --keep 1y", cli.ExitUsage, `--window "6m"`)
}
