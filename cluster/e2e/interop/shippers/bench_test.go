package shippers

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	logs "go.opentelemetry.io/proto/otlp/logs/v1"
	"google.golang.org/protobuf/proto"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// BenchmarkProtocols sends the same events to three nodes with each protocol, in turns. It reports
// each protocol's speed as a percentage of the speed of /publish/batch: by the clock, and by the
// nodes' CPU time, which other programs disturb less. The records have no ids, so the nodes also
// have to hash the requests.
func BenchmarkProtocols(b *testing.B) {
	const records, requests, senders = 1000, 30, 6
	c := startProcesses(b)
	protocols := []struct {
		name, path, contentType string
		body                    []byte
		took, cpu               float64
	}{
		{name: "batch", path: "/publish/batch", contentType: "application/json", body: batchBody(records)},
		{name: "bulk", path: "/_bulk", contentType: "application/x-ndjson", body: bulkBody(records)},
		{name: "otlp-protobuf", path: "/v1/logs", contentType: "application/x-protobuf", body: protobufBody(b, records)},
		{name: "otlp-json", path: "/v1/logs", contentType: "application/json", body: otlpJSON(b, benchRequest(records))},
	}
	rounds := 0
	for b.Loop() {
		// Each protocol goes first equally often, because a turn inherits the store's pending work.
		for i := range protocols {
			p := &protocols[(i+rounds)%len(protocols)]
			bodies := make([][]byte, requests)
			for j := range bodies {
				bodies[j] = bytes.ReplaceAll(p.body, []byte(unique), []byte(rand.Text()))
			}
			var next atomic.Int64
			var all sync.WaitGroup
			begin, cpu := time.Now(), cpuSeconds(b, c)
			for sender := range senders {
				all.Go(func() {
					for j := next.Add(1) - 1; j < requests; j = next.Add(1) - 1 {
						call(b, "POST", c.Targets()[sender%3]+p.path, p.contentType, bodies[j])
					}
				})
			}
			all.Wait()
			p.took += time.Since(begin).Seconds()
			p.cpu += cpuSeconds(b, c) - cpu
		}
		rounds++
	}
	stats, err := c.Nodes()[0].Client().Stats(b.Context(), oncelog.Linearizable)
	require.NoError(b, err)
	require.EqualValues(b, rounds*len(protocols)*requests*records, stats.Unique)
	b.ReportMetric(float64(rounds*requests*records)/protocols[0].took, "batch-events/s")
	for _, p := range protocols[1:] {
		b.ReportMetric(100*protocols[0].took/p.took, p.name+"-%")
		b.ReportMetric(100*protocols[0].cpu/p.cpu, p.name+"-cpu-%")
	}
}

// cpuSeconds returns the CPU time that all nodes have used.
func cpuSeconds(b *testing.B, c *cluster.Cluster) (sum float64) {
	for _, n := range c.Nodes() {
		sum += metric(b, n, "process_cpu_seconds_total")
	}
	return sum
}

// unique is replaced in each request, by a text of the same length.
const unique = "UUUUUUUUUUUUUUUUUUUUUUUUUU"

var benchTime = time.Date(2026, 12, 25, 9, 0, 0, 123456789, time.UTC)

// benchMembers returns the members of the payload that benchRequest gives a record.
func benchMembers(i int) string {
	return fmt.Sprintf(`"body":"GET /orders/%d took longer than expected","severity":"WARN","severity_number":13,`+
		`"attributes":{"http.request.method":"GET","http.response.status_code":200,"session.id":"%s"},`+
		`"resource":{"service.name":"shop","host.name":"web1"},"scope":"checkout",`+
		`"trace_id":"%032x","span_id":"%016x"`, i, unique, i+1, i+1)
}

func benchRequest(records int) proto.Message {
	text := func(s string) *common.AnyValue {
		return &common.AnyValue{Value: &common.AnyValue_StringValue{StringValue: s}}
	}
	var all []*logs.LogRecord
	for i := range records {
		id := append(make([]byte, 14), byte((i+1)>>8), byte(i+1))
		all = append(all, &logs.LogRecord{
			TimeUnixNano: uint64(benchTime.UnixNano()), SeverityText: "WARN", SeverityNumber: 13, TraceId: id, SpanId: id[8:],
			Body: text(fmt.Sprintf("GET /orders/%d took longer than expected", i)),
			Attributes: []*common.KeyValue{
				{Key: "http.request.method", Value: text("GET")},
				{Key: "http.response.status_code", Value: &common.AnyValue{Value: &common.AnyValue_IntValue{IntValue: 200}}},
				{Key: "session.id", Value: text(unique)},
			},
		})
	}
	return requestOf([]*common.KeyValue{{Key: "service.name", Value: text("shop")}, {Key: "host.name", Value: text("web1")}}, "checkout", all)
}

func protobufBody(b *testing.B, records int) []byte {
	body, err := proto.Marshal(benchRequest(records))
	require.NoError(b, err)
	return body
}

// bulkBody has to put the time into the payloads, which makes them a little longer.
func bulkBody(records int) (body []byte) {
	for i := range records {
		body = fmt.Appendf(body, `{"create":{"_index":"logs"}}`+"\n"+`{"@timestamp":%q,%s}`+"\n", benchTime.Format(time.RFC3339Nano), benchMembers(i))
	}
	return body
}

// batchBody has ids of the form that the nodes give to records.
func batchBody(records int) []byte {
	body := []byte("[")
	for i := range records {
		body = fmt.Appendf(body, `{"topic":"logs","event_id":"%s000000-%d","timestamp":%q,"source":"shop","payload":{%s}},`,
			unique, i, benchTime.Format(time.RFC3339Nano), benchMembers(i))
	}
	body[len(body)-1] = ']'
	return body
}
