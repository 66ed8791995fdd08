package shippers

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/elastic/go-elasticsearch/v7"
	"github.com/elastic/go-elasticsearch/v7/esapi"
	"github.com/elastic/go-elasticsearch/v7/esutil"
	"github.com/stretchr/testify/require"
)

// The test uses version 7 of the client, because later versions can't be compiled without tens of
// megabytes of generated code.
func TestBulkIndexer(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	es, err := elasticsearch.NewClient(elasticsearch.Config{
		Addresses: []string{n.URL() + "/elasticsearch"}, CompressRequestBody: true, EnableCompatibilityMode: true,
	})
	require.NoError(t, err)
	for _, setUp := range []func() (*esapi.Response, error){
		func() (*esapi.Response, error) { return es.Info() },
		func() (*esapi.Response, error) { return es.Ping() },
		func() (*esapi.Response, error) { return es.Cluster.Health() },
		func() (*esapi.Response, error) { return es.License.Get() },
		func() (*esapi.Response, error) { return es.Indices.PutIndexTemplate("audit", strings.NewReader("{}")) },
		func() (*esapi.Response, error) { return es.Indices.CreateDataStream("audit") },
		func() (*esapi.Response, error) { return es.ILM.PutLifecycle("audit") },
		func() (*esapi.Response, error) { return es.Ingest.PutPipeline("audit", strings.NewReader("{}")) },
	} {
		res, err := setUp()
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, res.StatusCode, res.String())
	}
	res, err := es.Search()
	require.NoError(t, err)
	require.True(t, res.IsError())
	require.Contains(t, res.String(), "/events")

	// index sends documents whose ids are their indexes, and returns what the client is told.
	index := func(documents ...string) []string {
		results := make([]string, len(documents))
		indexer, err := esutil.NewBulkIndexer(esutil.BulkIndexerConfig{Client: es, Index: "audit-2026.12.25", NumWorkers: 1})
		require.NoError(t, err)
		for i, document := range documents {
			done := func(_ context.Context, _ esutil.BulkIndexerItem, item esutil.BulkIndexerResponseItem) {
				results[i] = strings.TrimSpace(fmt.Sprint(item.Status, " ", item.Error.Reason))
			}
			require.NoError(t, indexer.Add(t.Context(), esutil.BulkIndexerItem{
				Action: "create", DocumentID: fmt.Sprint(i), Body: strings.NewReader(document), OnSuccess: done,
				OnFailure: func(ctx context.Context, sent esutil.BulkIndexerItem, item esutil.BulkIndexerResponseItem, _ error) {
					done(ctx, sent, item)
				},
			}))
		}
		require.NoError(t, indexer.Close(t.Context()))
		return results
	}
	const first = `{"@timestamp":"2026-12-25T10:00:00.5+01:00","host":{"name":"web1"},"message":"logged in"}`
	require.Equal(t, []string{"201", "400 payload must be a JSON object", "201"}, index(first, `"secret"`, `{"n":1}`))
	requireOneRejection(t, n)
	require.Equal(t, []string{"200", "201", "400 event 2 has the same id and another payload"}, index(first, `{}`, `{"n":2}`))
	require.InDelta(t, 1, metric(t, n, `oncelog_publish_events_total{outcome="conflict"}`), 0)
	require.InDelta(t, 1, metric(t, n, `oncelog_publish_events_total{outcome="invalid"}`), 0)

	records := read(t, n, "audit")
	require.Len(t, records, 3)
	require.JSONEq(t, first, string(records[0].Payload))
	require.Equal(t, "web1", records[0].Source)
	require.Equal(t, time.Date(2026, 12, 25, 9, 0, 0, 5e8, time.UTC), records[0].Timestamp)
}
