// Package shippers checks the API for logs with real clients. It's a separate module, so that
// oncelog doesn't depend on them.
package shippers

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

const patience = 2 * time.Minute

// startNode starts a cluster of one node in this process.
func startNode(t *testing.T) *cluster.Node {
	t.Helper()
	nodetest.SkipShort(t)
	return clustertest.Start(t, clustertest.WithNodes(1)).Leader()
}

// startProcesses starts a cluster of three processes.
func startProcesses(tb testing.TB) *cluster.Cluster {
	tb.Helper()
	nodetest.SkipShort(tb)
	c, err := cluster.StartProcesses(tb.Context(), program(tb), cluster.Options{Timeout: patience, Dir: tb.TempDir()})
	require.NoError(tb, err)
	nodetest.CloseLater(tb, c)
	return c
}

// program returns the program that make has built for all tests, or builds it. nodetest.Program would build in this
// module, which lacks the program's dependencies.
func program(tb testing.TB) string {
	tb.Helper()
	if path := os.Getenv("PROGRAM_UNDER_TEST"); path != "" {
		return path
	}
	path := filepath.Join(tb.TempDir(), "oncelog")
	out, err := exec.CommandContext(tb.Context(), "go", "build", "-C", "../../../..", "-pgo=off", "-ldflags=-s -w", "-o", path, "./cmd/oncelog").CombinedOutput()
	require.NoError(tb, err, "%s", out)
	return path
}

// manual returns the first code block in a section of the page "Logs", with the addresses of nodes
// in place of those of "make cluster".
func manual(t *testing.T, section string, nodes ...*cluster.Node) string {
	t.Helper()
	return withAddresses(codeBlock(t, "logs.md", section), nodes)
}

// exampleConfig is like manual, for one of the files that the page links to.
func exampleConfig(t *testing.T, name string, nodes ...*cluster.Node) string {
	t.Helper()
	config, err := os.ReadFile("../../../../docs/examples/shippers/" + name)
	require.NoError(t, err)
	return withAddresses(string(config), nodes)
}

func withAddresses(config string, nodes []*cluster.Node) string {
	var addresses []string
	for i, n := range nodes {
		addresses = append(addresses, "localhost:"+strconv.Itoa(8080+i), n.Addresses().HTTP)
	}
	return strings.NewReplacer(addresses...).Replace(config)
}

// codeBlock returns the first code block in a section of a page of the manual.
func codeBlock(t *testing.T, name, section string) string {
	t.Helper()
	page, err := os.ReadFile("../../../../docs/" + name)
	require.NoError(t, err)
	block := regexp.MustCompile("(?s)\n##+ " + section + "\n.*?```\\w+\n(.*?)```").FindSubmatch(page)
	require.NotNil(t, block, section)
	return string(block[1])
}

// read returns all events of some topics, or of all.
func read(t *testing.T, n *cluster.Node, topics ...string) (records []oncelog.Record) {
	t.Helper()
	for record, err := range n.Client().Events(t.Context(), oncelog.Query{Topics: topics}, oncelog.Linearizable) {
		require.NoError(t, err)
		records = append(records, record)
	}
	return records
}

// call sends a request that must succeed, and returns the body of the response.
func call(tb testing.TB, method, url, contentType string, body []byte) string {
	tb.Helper()
	r, err := http.NewRequestWithContext(tb.Context(), method, url, bytes.NewReader(body))
	require.NoError(tb, err)
	r.Header.Set("Content-Type", contentType)
	res, err := http.DefaultClient.Do(r)
	require.NoError(tb, err)
	text, err := io.ReadAll(res.Body)
	require.NoError(tb, err)
	require.NoError(tb, res.Body.Close())
	require.Equal(tb, http.StatusOK, res.StatusCode, "%s", text)
	return string(text)
}

// metric returns the value of a series, such as name{label="value"}.
func metric(tb testing.TB, n *cluster.Node, series string) float64 {
	tb.Helper()
	found := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(series) + ` (\S+)$`).FindStringSubmatch(call(tb, "GET", n.URL()+"/metrics", "", nil))
	require.NotNil(tb, found, series)
	value, err := strconv.ParseFloat(found[1], 64)
	require.NoError(tb, err)
	return value
}

// requireOneRejection requires that the operator learns about a rejected record, but not what it
// contains. The tests put the word "secret" into such records.
func requireOneRejection(t *testing.T, n *cluster.Node) {
	t.Helper()
	require.InDelta(t, 1, metric(t, n, `oncelog_publish_events_total{outcome="invalid"}`), 0)
	output, err := os.ReadFile(n.LogPath())
	require.NoError(t, err)
	line := regexp.MustCompile(`.*an event was rejected.*`).Find(output)
	require.NotNil(t, line)
	require.NotContains(t, string(line), "secret")
	t.Logf("the node's output: %s", line)
}
