package bench

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/loadgen"
)

// updateVariable makes the tests write their golden files.
const updateVariable = "UPDATE_GOLDEN"

func requireGolden(t *testing.T, name string, text []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if os.Getenv(updateVariable) != "" {
		require.NoError(t, os.MkdirAll("testdata", 0o750))
		require.NoError(t, os.WriteFile(path, text, 0o600))
	}
	golden, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(golden), string(text))
}

// aRound returns round n of a cluster with a leader and a follower. Its numbers depend on n.
func aRound(n int, latency bool) Round {
	r := Round{LogEvents: uint64(1000 * n), Count: 1000, Seconds: float64(n), PerSecond: 1000 / float64(n), Resent: int64(n - 1)}
	if latency {
		r.Latency = &loadgen.Latency{P50: float64(n), P90: float64(n) + 0.1, P99: float64(n) + 0.25, P999: float64(n) + 0.5, Max: float64(n) + 1}
	}
	use := func(cpu time.Duration, mib uint64) processUse {
		return processUse{cpu: cpu, rss: mib << 20, anon: mib << 19}
	}
	ms := time.Duration(n) * time.Millisecond
	r.addUse("n1",
		map[string]processUse{"": use(time.Second, 10), "n1": use(time.Second, 90), "n2": use(2*time.Second, 90)},
		map[string]processUse{"": use(time.Second+10*ms, 20), "n1": use(time.Second+20*ms, 100), "n2": use(2*time.Second+5*ms, uint64(99+n))})
	return r
}

func aReport() Report {
	r := Report{
		Machine: Machine{Cores: 2, OS: "linux", Arch: "amd64", Go: "go1.26.0", Oncelog: "v1.2.3"},
		Rounds:  3, Seed: 7, Events: 10_000, Elections: 1,
		Log: LogSize{EventsBefore: 5, EventsAfter: 12_345, Nodes: []NodeSize{{"n1", 3 << 20}, {"n2", 7<<20 + 1}}},
		Cases: []Result{
			{Case: Case{Name: "single", About: "one by one", Unit: unitEvents}},
			{Case: Case{Name: "scan", About: "all", Unit: unitEvents}},
		},
	}
	for _, n := range []int{2, 1, 4} {
		r.Cases[0].Rounds = append(r.Cases[0].Rounds, aRound(n, true))
		r.Cases[1].Rounds = append(r.Cases[1].Rounds, aRound(n, false))
	}
	for i := range r.Cases {
		r.Cases[i].summarize()
	}
	return r
}

func TestReport(t *testing.T) {
	t.Parallel()
	report := aReport()
	var text bytes.Buffer
	report.WriteTable(&text)
	requireGolden(t, "bench.table.golden", text.Bytes())
	document, err := json.MarshalIndent(report, "", "  ")
	require.NoError(t, err)
	requireGolden(t, "bench.json.golden", document)
}

func TestTheTablesOfAllCasesFitEightyColumns(t *testing.T) {
	t.Parallel()
	report := aReport()
	wide := report.Cases[0]
	wide.PerSecond = Spread{Median: 950_000, Least: 900_000, Greatest: 1_000_000}
	seconds := &Spread{Median: 9999}
	wide.P50, wide.P99, wide.P999 = seconds, seconds, seconds
	for _, wide.Case = range Cases() {
		report.Cases = append(report.Cases, wide)
	}
	var text bytes.Buffer
	report.WriteTable(&text)
	require.Contains(t, text.String(), "anon MiB")
	for line := range strings.SplitSeq(text.String(), "\n") {
		require.LessOrEqual(t, utf8.RuneCountInString(line), 80, line)
	}
}

// On systems that don't report what processes use, the report leaves out those columns.
func TestReportWithoutUse(t *testing.T) {
	t.Parallel()
	report := aReport()
	for i := range report.Cases {
		c := &report.Cases[i]
		for j := range c.Rounds {
			c.Rounds[j].Nodes, c.Rounds[j].NodesCPU, c.Rounds[j].LoadCPU = nil, 0, 0
		}
		c.NodesCPU, c.LoadCPU, c.MostRSS = nil, nil, 0
		c.MostAnon = 0
		c.summarize()
	}
	var text bytes.Buffer
	report.WriteTable(&text)
	require.NotContains(t, text.String(), "nodes µs")
	document, err := json.Marshal(report)
	require.NoError(t, err)
	require.NotContains(t, string(document), "rss")
	require.NotContains(t, string(document), "anon")
	require.NotContains(t, string(document), "cpu")
}

func TestSpreadOf(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		numbers []float64
		want    Spread
	}{
		{[]float64{5}, Spread{5, 5, 5}},
		{[]float64{4, 1}, Spread{2.5, 1, 4}},
		{[]float64{9, 1, 2}, Spread{2, 1, 9}},
		{[]float64{9, 1, 2, 4}, Spread{3, 1, 9}},
		{[]float64{3, 3, 3, 3, 3}, Spread{3, 3, 3}},
	} {
		given := append([]float64{}, test.numbers...)
		require.Equal(t, test.want, SpreadOf(given))
		require.Equal(t, test.numbers, given, "the rounds keep their order")
	}
}
