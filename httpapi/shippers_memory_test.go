//go:build long

package httpapi_test

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Each request is a few kilobytes that expand as far as they can. The test measures allocations, so
// it doesn't run in parallel with others.
func TestShippedRequestsTakeNoMoreMemoryThanABatch(t *testing.T) {
	testenv.Slow(t)
	allocated := func(path, body string, status int) uint64 {
		small := compressed(t, "zstd", func(w io.Writer) { _, _ = io.WriteString(w, body) })
		require.Less(t, len(small), 50_000)
		s, err := httpapi.New(httpapi.Config{
			Log: new(nullLog), Names: []string{"example.com"}, Logger: slog.New(slog.DiscardHandler),
		})
		require.NoError(t, err)
		r := httptest.NewRequest("POST", path, strings.NewReader(small))
		r.Header = http.Header{"Content-Type": {"application/json"}, "Content-Encoding": {"zstd"}}
		w := httptest.NewRecorder()
		w.Body = nil
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		s.Handler().ServeHTTP(w, r)
		runtime.ReadMemStats(&after)
		require.Equal(t, status, w.Code, "%.80s", body)
		return after.TotalAlloc - before.TotalAlloc
	}
	const events = oncelog.MaxBatchEvents
	text := strings.Repeat("x", 210)
	fill := func(part string) string { return strings.Repeat(part, (oncelog.MaxBodyBytes-200)/len(part)) }
	otlp := func(resource, records string) string {
		return `{"resourceLogs":[{"resource":{"attributes":[{"key":"` + resource + `"}]},` +
			`"scopeLogs":[{"logRecords":[` + records + `{}]}]}]}`
	}
	event := strings.Replace(good, `1}`, `"`+text+`"}`, 1)
	largest := "[" + strings.Repeat(event+",", events-1) + event + "]"
	batch := allocated("/publish/batch", largest+strings.Repeat(" ", oncelog.MaxBodyBytes-len(largest)), 200)
	for name, used := range map[string]uint64{
		"a resource in each record": allocated("/v1/logs",
			otlp(strings.Repeat("x", 40_000), strings.Repeat("{},", events-1)), 413),
		"empty records":   allocated("/v1/logs", otlp("", fill("{},")), 413),
		"invalid records": allocated("/v1/logs", otlp("", fill("1,")), 413),
		"full records": allocated("/v1/logs",
			otlp("", strings.Repeat(`{"severityText":"`+text+`"},`, events-1)), 200),
		"one long array": allocated("/v1/logs",
			otlp("", `{"body":{"arrayValue":{"values":[`+fill("{},")+`{}]}}},`), 200),
		"full documents": allocated("/_bulk",
			strings.Repeat(`{"index":{}}`+"\n"+`{"a":"`+text+`"}`+"\n", events), 200),
		"empty documents":    allocated("/_bulk", fill(`{"index":{}}`+"\n{}\n"), 413),
		"one dirty document": allocated("/_bulk", `{"index":{}}`+"\n{"+fill(`"":0,`)+`"":0}`, 200),
	} {
		t.Logf("%s: %d MiB; a batch: %d MiB", name, used>>20, batch>>20)
		require.LessOrEqual(t, used, batch, name)
	}
	// Cleaning triples these documents. It leaves garbage behind, so only the status is checked.
	allocated("/_bulk",
		strings.Repeat(`{"index":{}}`+"\n"+`{"a":"`+strings.Repeat("\xff", 1000)+`"}`+"\n", 12_000), 200)
}
