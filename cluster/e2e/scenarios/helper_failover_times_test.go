package scenarios

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node"
)

// Variables of the tests that measure how long the loss of a leader affects clients.
const (
	// profileVariable is the nodes' Raft profile.
	profileVariable = "ONCELOG_RAFT_PROFILE"
	// secretVariable is the file with the nodes' secret.
	secretVariable = "ONCELOG_CLUSTER_SECRET_FILE"
	// reportVariable is a directory for JSON reports.
	reportVariable = "ONCELOG_REPORT"
)

// profiled starts processes with the Raft profile and secret from the environment.
func profiled(t *testing.T) *cluster.Cluster {
	t.Helper()
	return profiledWith(t, cluster.Options{})
}

func profiledWith(t *testing.T, o cluster.Options) *cluster.Cluster {
	t.Helper()
	o.RaftProfile, o.SecretFile = node.RaftProfile(os.Getenv(profileVariable)), os.Getenv(secretVariable)
	return rig.Start(t, nodetest.Program(t), o)
}

// failover describes what happened after the loss of a leader. All times are in milliseconds since
// the loss. Stood, Elected and Opened come from the nodes' output, and are 0 if the step is missing
// there.
type failover struct {
	// Stood is when another node stood for election, Elected is when it won, and Opened is when it
	// applied its first command.
	Stood   float64 `json:"stood_ms"`
	Elected float64 `json:"elected_ms"`
	Opened  float64 `json:"opened_ms"`
	// Gap is the longest time without an acknowledged event, as seen by the clients.
	Gap float64 `json:"gap_ms"`
	// Agreed is true if the other nodes agreed on the loss before Raft's own timeouts.
	Agreed bool `json:"agreed"`
}

// failovers is a series of failovers, with the machine that they were measured on.
type failovers struct {
	What    string           `json:"what"`
	Profile node.RaftProfile `json:"profile"`
	Cores   int              `json:"cores"`
	Go      string           `json:"go"`
	// Load is the machine's load average at the start.
	Load string     `json:"load_average"`
	Runs []failover `json:"runs"`
	// Summary has the percentiles of each step.
	Summary map[string]percentiles `json:"summary"`
}

// percentiles summarizes the times of one step, in milliseconds.
type percentiles struct {
	Least  float64 `json:"least"`
	Median float64 `json:"median"`
	P90    float64 `json:"p90"`
	Worst  float64 `json:"worst"`
}

func percentilesOf(values []float64) percentiles {
	slices.Sort(values)
	last := len(values) - 1
	return percentiles{Least: values[0], Median: values[last/2], P90: values[last*9/10], Worst: values[last]}
}

func newFailovers(what string) *failovers {
	f := &failovers{What: what, Profile: node.RaftProfile(os.Getenv(profileVariable)), Cores: runtime.NumCPU(), Go: runtime.Version()}
	if f.Profile == "" {
		f.Profile = node.RaftDefault
	}
	if load, err := os.ReadFile("/proc/loadavg"); err == nil {
		f.Load = strings.TrimSpace(string(load))
	}
	return f
}

// failoverSteps has the steps in order.
var failoverSteps = []struct {
	name  string
	value func(failover) float64
}{
	{"stood for election", func(f failover) float64 { return f.Stood }},
	{"elected", func(f failover) float64 { return f.Elected }},
	{"first command applied", func(f failover) float64 { return f.Opened }},
	{"gap in acked writes", func(f failover) float64 { return f.Gap }},
}

// log logs the table. If the environment names a directory for reports, log also writes one.
func (f *failovers) log(t *testing.T) {
	t.Helper()
	f.Summary = make(map[string]percentiles)
	agreed := 0
	for _, r := range f.Runs {
		if r.Agreed {
			agreed++
		}
	}
	w := table.NewWriter()
	w.SetStyle(table.StyleLight)
	w.Style().Format.Header = text.FormatDefault
	w.AppendHeader(table.Row{"ms", "least", "median", "p90", "worst"})
	for _, step := range failoverSteps {
		var values []float64
		for _, r := range f.Runs {
			if v := step.value(r); v > 0 {
				values = append(values, v)
			}
		}
		if len(values) == 0 {
			continue
		}
		s := percentilesOf(values)
		f.Summary[step.name] = s
		cell := func(v float64) string { return fmt.Sprintf("%.0f", v) }
		w.AppendRow(table.Row{step.name, cell(s.Least), cell(s.Median), cell(s.P90), cell(s.Worst)})
	}
	t.Logf("%s, %d times, profile %s; %d by agreement; load average before: %s\n%s",
		f.What, len(f.Runs), f.Profile, agreed, f.Load, w.Render())
	if dir := os.Getenv(reportVariable); dir != "" {
		data, err := json.MarshalIndent(f, "", "  ")
		require.NoError(t, err)
		require.NoError(t, os.MkdirAll(dir, 0o750))
		require.NoError(t, os.WriteFile(filepath.Join(dir, t.Name()+".json"), append(data, '\n'), 0o600))
	}
}

// takenOver is what a node logs when it stands for election because the nodes agreed on the loss.
const takenOver = `msg="the leader is lost: standing for election"`

// steps reads when each step happened, after the given time, from the survivors' output.
func (f *failover) steps(t *testing.T, survivors []*cluster.Node, since time.Time) {
	t.Helper()
	for _, step := range []struct {
		at      *float64
		message string
	}{
		{&f.Stood, takenOver},
		{&f.Stood, `msg="heartbeat timeout reached, starting election"`},
		{&f.Elected, `msg="election won"`},
		{&f.Opened, `msg=leading `},
	} {
		for _, n := range survivors {
			at, ok := firstSaid(t, n, step.message, since)
			ms := float64(at.Sub(since)) / float64(time.Millisecond)
			if ok && (*step.at == 0 || ms < *step.at) {
				*step.at = ms
			}
			f.Agreed = f.Agreed || ok && step.message == takenOver
		}
	}
}

// logTime matches the beginning of a line of a node's output.
var logTime = regexp.MustCompile(`^time=(\S+) `)

// firstSaid returns when a node first logged a message after the given time. The output has a
// precision of milliseconds.
func firstSaid(t *testing.T, n *cluster.Node, message string, since time.Time) (time.Time, bool) {
	t.Helper()
	log, err := os.Open(n.LogPath())
	require.NoError(t, err)
	defer func() { require.NoError(t, log.Close()) }()
	lines := bufio.NewScanner(log)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		if !strings.Contains(lines.Text(), message) {
			continue
		}
		head := logTime.FindStringSubmatch(lines.Text())
		require.NotNil(t, head, lines.Text())
		at, err := time.Parse(time.RFC3339Nano, head[1])
		require.NoError(t, err)
		if !at.Before(since.Truncate(time.Millisecond)) {
			return at, true
		}
	}
	require.NoError(t, lines.Err())
	return time.Time{}, false
}
