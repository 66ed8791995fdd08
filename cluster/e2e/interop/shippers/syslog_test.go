package shippers

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// unpacked is where .ci/install unpacks Debian's packages of rsyslog and syslog-ng. They conflict with
// each other, so they can't both be installed.
const unpacked = "/opt/oncelog-shippers"

const (
	// lines is how many lines each shipper ships. They are written in parts, between the faults.
	lines = 50_000
	part  = lines / 10
	// outage is how long the cluster has no majority.
	outage = 20 * time.Second
)

// line returns the text of a line. Half of all lines are equal, and follow each other in pairs.
func line(i int) string {
	if i%4 < 2 {
		return "connection closed"
	}
	return fmt.Sprintf(`order %d from "Zoë"`, i)
}

// rsyslog and syslog-ng follow the same file, with the manual's configurations. Each line must be
// stored once for each of them, although the leader is killed twice and the majority is lost.
func TestSyslogLinesAreStoredOnceWhateverFails(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat(unpacked); err != nil && os.Getenv("CI") == "" {
		t.Skip("needs rsyslog and syslog-ng, which .ci/install unpacks")
	}
	c := startProcesses(t)
	// No line has an amount. A shipper would drop a rejected line, so the balance must skip it instead.
	_, err := c.Nodes()[0].Client().CreateMeter(t.Context(), oncelog.Meter{Name: "wallet", Topics: []string{"syslog"}, Sum: "usd", Grants: "grant"})
	require.NoError(t, err)
	file, err := os.Create(filepath.Join(t.TempDir(), "app.log"))
	require.NoError(t, err)
	t.Cleanup(func() { _ = file.Close() })
	startRsyslog(t, c, file.Name())
	startSyslogNG(t, c, file.Name())

	written := 0
	write := func(parts int) {
		var text strings.Builder
		for range parts * part {
			text.WriteString(line(written) + "\n")
			written++
		}
		_, err := file.WriteString(text.String())
		require.NoError(t, err)
	}
	for range 2 {
		write(1)
		awaitStored(t, c, 2*written)
		leader, err := c.Leader(t.Context())
		require.NoError(t, err)
		before := 2 * written
		write(2)
		stored := awaitStored(t, c, before+1)
		require.NoError(t, leader.Kill())
		t.Logf("killed the leader %s when %d of %d lines were stored", leader.Name(), stored, 2*written)
		awaitStored(t, c, 2*written)
		require.NoError(t, leader.Start())
		require.NoError(t, c.WaitReady(t.Context()))
	}

	// The leader survives, so it may store lines that it has told the shippers to retry.
	survivor, err := c.Leader(t.Context())
	require.NoError(t, err)
	before := 2 * written
	write(2)
	awaitStored(t, c, before+1)
	for _, n := range c.Nodes() {
		if n != survivor {
			require.NoError(t, n.Kill())
		}
	}
	write(2)
	time.Sleep(outage)
	failed := metric(t, survivor, `oncelog_http_requests_total{code="503",path="/elasticsearch/_bulk"}`)
	require.Positive(t, failed, "the shippers must have noticed the outage")
	for _, n := range c.Nodes() {
		if n != survivor {
			require.NoError(t, n.Start())
		}
	}
	require.Equal(t, lines, written)
	awaitStored(t, c, 2*lines)
	requireEachLineOnce(t, c)
	stats, err := survivor.Client().Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	t.Logf("%.0f requests failed without a majority; %d events are stored, and %d duplicates were dropped", failed, stats.Unique, stats.Duplicates)
	require.Zero(t, metric(t, survivor, `oncelog_publish_events_total{outcome="conflict"}`), "a retry must have the same payload")
}

// awaitStored waits until the cluster has at least want events, and returns how many it has.
func awaitStored(t *testing.T, c *cluster.Cluster, want int) (stored int) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), fmt.Sprintf("%d events", want), func(ctx context.Context) error {
		stats, err := c.Alive()[0].Client().Stats(ctx, oncelog.Linearizable)
		if stored = int(stats.Unique); err == nil && stored < want {
			err = fmt.Errorf("%d events are stored", stored)
		}
		return err
	}))
	return stored
}

func requireEachLineOnce(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	type shipped struct{ shipper, line string }
	surplus := make(map[shipped]int)
	for i := range lines {
		surplus[shipped{"rsyslog", line(i)}]--
		surplus[shipped{"syslog-ng", line(i)}]--
	}
	for _, record := range read(t, c.Nodes()[0], "syslog") {
		// Decoding ignores case, so the fields match both shippers.
		var payload struct {
			Program, Message, Host string
			Time                   time.Time `json:"@timestamp"`
		}
		require.NoError(t, json.Unmarshal(record.Payload, &payload))
		require.Equal(t, payload.Host, record.Source)
		require.True(t, payload.Time.Equal(record.Timestamp), "%s", record.Payload)
		surplus[shipped{payload.Program, payload.Message}]++
	}
	for s, n := range surplus {
		require.Zero(t, n, "%s: the line %q is stored %+d times", s.shipper, s.line, n)
	}
	require.NoError(t, c.Check(t.Context()))
}

func startRsyslog(t *testing.T, c *cluster.Cluster, file string) {
	t.Helper()
	modules, err := filepath.Glob(unpacked + "/usr/lib/*/rsyslog")
	require.NoError(t, err)
	require.Len(t, modules, 1)
	dir := t.TempDir()
	config := fmt.Sprintf(`global(workDirectory=%q)
		module(load="imfile")
		input(type="imfile" file=%q tag="rsyslog")
		`, dir, file) + exampleConfig(t, "rsyslog.conf", c.Nodes()...)
	startShipper(t, dir, config, "rsyslogd", "-n", "-f", dir+"/config", "-i", dir+"/pid", "-M", modules[0])
}

func startSyslogNG(t *testing.T, c *cluster.Cluster, file string) {
	t.Helper()
	modules, err := filepath.Glob(unpacked + "/usr/lib/syslog-ng/[0-9]*")
	require.NoError(t, err)
	require.Len(t, modules, 1)
	dir := t.TempDir()
	config := fmt.Sprintf(`@version: %s
@include "%s/usr/share/syslog-ng/include/scl/elasticsearch/elastic-http.conf"
		options { use-dns(no); };
		source s_src { file(%q flags(no-parse) program-override("syslog-ng")); };
		`, filepath.Base(modules[0]), unpacked, file) + strings.ReplaceAll(exampleConfig(t, "syslog-ng.conf", c.Nodes()...), "/var/lib/syslog-ng", dir)
	startShipper(t, dir, config, "syslog-ng", "--foreground", "--stderr", "--no-caps", "--module-path", modules[0],
		"--cfgfile", dir+"/config", "--pidfile", dir+"/pid", "--persist-file", dir+"/persist", "--control", dir+"/control")
}

// startShipper writes dir/config, and runs a shipper until the test ends.
func startShipper(t *testing.T, dir, config, name string, args ...string) {
	t.Helper()
	require.NoError(t, os.WriteFile(dir+"/config", []byte(config), 0o600))
	var output strings.Builder
	cmd := exec.CommandContext(t.Context(), unpacked+"/usr/sbin/"+name, args...)
	// Without the rest of the environment, the shipper uses no proxy.
	cmd.Env = []string{"LD_LIBRARY_PATH=" + unpacked + "/usr/lib/syslog-ng"}
	cmd.Stdout, cmd.Stderr = &output, &output
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // it was killed
		if t.Failed() {
			t.Logf("the output of %s:\n%.5000s", name, output.String())
		}
	})
}
