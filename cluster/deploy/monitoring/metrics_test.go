package monitoring_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/place"
)

// memberlist's goroutines can outlive a node by a few seconds.
func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m,
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).triggerFunc"),
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).pushPullTrigger"))
}

// listed is the file with the metrics that alerts and dashboards may rely on.
const listed = "metrics.txt"

// Each of three nodes in one process must return its own metrics, exactly those in the list, while
// events are published.
func TestNodesShowTheListedMetrics(t *testing.T) {
	t.Parallel()
	c := startUnderLoad(t)
	text, err := os.ReadFile(listed)
	require.NoError(t, err)
	want := shapes(parse(t, text))
	_, err = c.Nodes()[0].Client().Consumer(t.Context(), "mailer", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	_, err = c.Nodes()[0].Client().CreateMeter(t.Context(), oncelog.Meter{Name: "tokens", Topics: []string{"usage"}, Sum: "tokens", Grants: "grant"})
	require.NoError(t, err)
	_, err = c.Nodes()[0].Client().CreateMeter(t.Context(), oncelog.Meter{Name: "calls", Topics: []string{"call"}, Sum: "tokens"})
	require.NoError(t, err)
	for _, n := range c.Nodes() {
		_, err := n.Client().ConsumerState(t.Context(), "mailer") // this makes the node know both
		require.NoError(t, err)
		require.NotContains(t, string(scrape(t, n)), "oncelog_backup_last_", "there was no nightly backup yet")
		require.NoError(t, n.Client().ReportBackup(t.Context(), true))
		require.NoError(t, n.Client().ReportBackup(t.Context(), false))
		require.NoError(t, n.Client().ReportExport(t.Context(), "hourly", true))
		require.NoError(t, n.Client().ReportExport(t.Context(), "hourly", false))
		conflict := anEvent(n.Name() + "0")
		conflict.Payload = []byte(`{"other":true}`)
		_, err = n.Client().Publish(t.Context(), conflict)
		require.ErrorIs(t, err, oncelog.ErrConflict)
		free := anEvent(n.Name())
		free.Topic = "call"
		_, err = n.Client().Publish(t.Context(), free)
		require.NoError(t, err)
		unlimited := anEvent("unlimited")
		unlimited.Limits = oncelog.Limits{"missing": "1"}
		_, err = n.Client().Publish(t.Context(), unlimited) // the node catches up to check this
		require.ErrorIs(t, err, oncelog.ErrInvalid)
		scraped := scrape(t, n)
		families := parse(t, scraped)
		require.Equal(t, want, shapes(families), "the metrics of %s and %s", n, listed)
		require.Contains(t, families, "go_goroutines")
		if runtime.GOOS == "linux" { // on macOS, this metric needs cgo
			require.Contains(t, families, "process_resident_memory_bytes")
		}
		require.Equal(t, n.Name(), labels(families["oncelog_node_info"].GetMetric()[0])["name"])
		require.Positive(t, families["oncelog_consumer_lag_events"].GetMetric()[0].GetGauge().GetValue())
		for name := range families {
			require.Regexp(t, "^(oncelog|go|process)_", name, "Raft's own metrics are those of all nodes in the process")
		}
		problems, err := promlint.New(bytes.NewReader(scraped)).Lint()
		require.NoError(t, err)
		require.Empty(t, problems)
		if _, err := exec.LookPath("promtool"); err == nil {
			promtool(t, scraped, "check", "metrics")
		}
	}
}

// startUnderLoad starts three nodes, and publishes events through each until the test ends.
func startUnderLoad(t *testing.T) *clustertest.Cluster {
	t.Helper()
	nodetest.SkipShort(t)
	backups := place.Directory(t.TempDir())
	c := clustertest.Start(t, clustertest.WithConfig(func(c *node.Config) { c.BackupTo = backups }))
	ctx, stop := context.WithCancel(t.Context())
	var publishing, begun sync.WaitGroup
	t.Cleanup(func() { stop(); publishing.Wait() })
	for _, n := range c.Nodes() {
		begun.Add(1)
		publishing.Go(func() {
			once := sync.OnceFunc(begun.Done)
			defer once()
			for i := 0; ctx.Err() == nil; i++ {
				_, err := n.Client().Publish(ctx, anEvent(fmt.Sprint(n.Name(), i)))
				if ctx.Err() == nil && err != nil {
					t.Errorf("publish through %s: %v", n, err)
					return
				}
				once()
			}
		})
	}
	begun.Wait()
	return c
}

func anEvent(id string) oncelog.Event {
	return oncelog.Event{Topic: "order", EventID: id, Source: "test", Timestamp: time.Unix(0, 0), Payload: []byte(`{}`)}
}

// scrape requests a node's metrics, as Prometheus does.
func scrape(t *testing.T, n *cluster.Node) []byte {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Addresses().HTTP+"/metrics", http.NoBody)
	require.NoError(t, err)
	transport := &http.Transport{DisableKeepAlives: true}
	answer, err := transport.RoundTrip(r)
	require.NoError(t, err)
	defer func() { require.NoError(t, answer.Body.Close()) }()
	text, err := io.ReadAll(answer.Body)
	require.NoError(t, err)
	require.Equal(t, http.StatusOK, answer.StatusCode, "%s", text)
	return text
}

func parse(t *testing.T, text []byte) map[string]*dto.MetricFamily {
	t.Helper()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(bytes.NewReader(text))
	require.NoError(t, err)
	return families
}

// shapes returns everything about oncelog's metrics that doesn't change with time, by name: type,
// help, labels and buckets.
func shapes(families map[string]*dto.MetricFamily) map[string]string {
	all := make(map[string]string)
	for name, f := range families {
		if !strings.HasPrefix(name, "oncelog_") {
			continue
		}
		var series []string
		for _, m := range f.GetMetric() {
			series = append(series, shape(m))
		}
		slices.Sort(series)
		all[name] = fmt.Sprintf("%s %q %q", f.GetType(), f.GetHelp(), slices.Compact(series))
	}
	return all
}

// shape returns a series' labels and a histogram's buckets. It includes the values of labels whose
// values are always the same.
func shape(m *dto.Metric) string {
	var parts []string
	for name, value := range labels(m) {
		if name == "outcome" || name == "status" {
			name += "=" + value
		}
		parts = append(parts, name)
	}
	slices.Sort(parts)
	for _, b := range m.GetHistogram().GetBucket() {
		parts = append(parts, fmt.Sprint(b.GetUpperBound()))
	}
	return strings.Join(parts, " ")
}

func labels(m *dto.Metric) map[string]string {
	all := make(map[string]string)
	for _, l := range m.GetLabel() {
		all[l.GetName()] = l.GetValue()
	}
	return all
}
