//go:build long

package page

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/browsertest"
)

func TestPageAndMetricNameTheMemoryThatIsShort(t *testing.T) {
	config := filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(config, []byte("row-cache-mib = 1"), 0o600))
	n := startForPage(t, cluster.Options{Nodes: 1, Config: config}).Nodes()[0]
	_, err := n.Client().CreateMeter(t.Context(), oncelog.Meter{Name: "calls", Topics: []string{"call"}, By: []string{"customer"}})
	require.NoError(t, err)
	const customers = 60_000 // twice as many as fit
	batch := make([]oncelog.Event, 5000)
	for first := 0; first < customers+2*len(batch); first += len(batch) {
		for i := range batch {
			payload := fmt.Appendf(nil, `{"customer":%d}`, (first+i)%customers)
			batch[i] = oncelog.Event{Topic: "call", EventID: fmt.Sprint(first + i), Source: "test", Timestamp: time.Now(), Payload: payload}
		}
		_, err := n.Client().PublishBatch(t.Context(), batch)
		require.NoError(t, err)
	}
	page := browsertest.Open(t, n.URL())
	page.Await(browsertest.Text("#node-warnings"), `n1 is short of memory: [^;]* raise row-cache-mib [^;]*`)
	picture(page, "memory")

	res, err := http.Get(n.URL() + "/metrics")
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	metrics, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	require.Contains(t, string(metrics), `oncelog_store_memory_short{setting="row-cache-mib"} 1`)
	require.Contains(t, string(metrics), `oncelog_store_memory_short{setting="key-cache-mib"} 0`)
}
