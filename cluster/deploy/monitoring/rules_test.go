package monitoring_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// The alerts must fire when they should, and not earlier, as the files *_test.yaml define.
func TestAlerts(t *testing.T) {
	nodetest.BypassCache()
	t.Parallel()
	testenv.Slow(t)
	requirePromtool(t)
	promtool(t, nil, "test", "rules", "alerts_test.yaml", "alerts_hours_test.yaml", "alerts_days_test.yaml")
}

// promtool must be able to parse the dashboard's queries. This test passes them to it as rules.
func TestDashboardQueriesAreValid(t *testing.T) {
	t.Parallel()
	requirePromtool(t)
	text, err := os.ReadFile("grafana.json")
	require.NoError(t, err)
	var rules []map[string]string
	for _, found := range query.FindAllStringSubmatch(string(text), -1) {
		expr, err := strconv.Unquote(found[1])
		require.NoError(t, err)
		expr = strings.ReplaceAll(expr, "$__rate_interval", "1m")
		rules = append(rules, map[string]string{"record": fmt.Sprintf("query:%d", len(rules)), "expr": expr})
	}
	require.NotEmpty(t, rules)
	file := filepath.Join(t.TempDir(), "rules.json")
	// JSON is also valid YAML.
	text, err = json.Marshal(map[string]any{"groups": []any{map[string]any{"name": "dashboard", "rules": rules}}})
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, text, 0o600))
	promtool(t, nil, "check", "rules", file)
}

// Rates need several samples. Grafana's $__rate_interval covers four scrapes of 15 seconds, unless
// someone changes its data source. So the manual's settings must scrape that often, and every other
// range must be at least as long.
func TestRangesHaveSeveralSamples(t *testing.T) {
	t.Parallel()
	const interval = 15 * time.Second
	manual, err := os.ReadFile("../../../docs/monitoring.md")
	require.NoError(t, err)
	require.Contains(t, string(manual), "global: {scrape_interval: 15s, evaluation_interval: 15s}")
	for _, file := range []string{"alerts.yaml", "grafana.json"} {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		ranges := timeRange.FindAllStringSubmatch(string(text), -1)
		require.NotEmpty(t, ranges)
		for _, found := range ranges {
			length, err := model.ParseDuration(found[1])
			require.NoError(t, err)
			require.GreaterOrEqual(t, time.Duration(length), 4*interval, "%s: %s", file, found[0])
		}
	}
}

// requirePromtool skips a test if Prometheus' promtool isn't installed. In CI, the test fails
// instead.
func requirePromtool(t *testing.T) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err == nil {
		return
	}
	const missing = "no promtool here, which this test needs: apt-get install --no-install-recommends prometheus"
	if os.Getenv("CI") != "" {
		require.Fail(t, missing)
	}
	t.Skip(missing)
}

// promtool runs promtool with the given input. The test fails if promtool does.
func promtool(t *testing.T, input []byte, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "promtool", args...)
	cmd.Stdin = bytes.NewReader(input)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "promtool %s:\n%s", strings.Join(args, " "), out)
}

var (
	query      = regexp.MustCompile(`"expr": (".+"),?\n`)
	metricName = regexp.MustCompile(`\boncelog_\w+`)
	timeRange  = regexp.MustCompile(`\[(\d\w+)\]`)
	partName   = regexp.MustCompile(`_(bucket|sum|count)$`)
	runbook    = regexp.MustCompile(`(?m)^ +runbook: ([\w-]+\.md)#(\S+)$`)
	alertName  = regexp.MustCompile(`(?m)^ +- alert: \w+$`)
	heading    = regexp.MustCompile(`(?m)^#+ (.+)$`)
	notInLinks = regexp.MustCompile(`[^a-z0-9 -]`)
)

// If a metric doesn't exist, an alert that uses it never fires, and a panel stays empty.
func TestAlertsAndDashboardNameMetricsThatExist(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(listed)
	require.NoError(t, err)
	ofRelays, err := os.ReadFile("relay-metrics.txt")
	require.NoError(t, err)
	metrics := parse(t, append(text, ofRelays...))
	files, err := filepath.Glob("alerts*.yaml")
	require.NoError(t, err)
	for _, file := range append(files, "grafana.json") {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		names := metricName.FindAllString(string(text), -1)
		require.NotEmpty(t, names, file)
		for _, name := range names {
			if metrics[name] == nil {
				require.Contains(t, metrics, partName.ReplaceAllString(name, ""), "%s names %s", file, name)
			}
		}
	}
}

// Each alert must link to a page of docs/ and a heading there that explains what to do.
func TestAlertsNameTheirHeading(t *testing.T) {
	t.Parallel()
	rules, err := os.ReadFile("alerts.yaml")
	require.NoError(t, err)
	named := runbook.FindAllStringSubmatch(string(rules), -1)
	require.Len(t, named, len(alertName.FindAll(rules, -1)), "each alert has a runbook")
	for _, link := range named {
		page, err := os.ReadFile("../../../docs/" + link[1])
		require.NoError(t, err)
		var links []string
		for _, h := range heading.FindAllStringSubmatch(string(page), -1) {
			links = append(links, strings.ReplaceAll(notInLinks.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-"))
		}
		require.Contains(t, links, link[2], link[1])
	}
}
