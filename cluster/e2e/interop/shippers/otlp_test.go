package shippers

import (
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlplog/otlploghttp"
	"go.opentelemetry.io/otel/log"
	sdk "go.opentelemetry.io/otel/sdk/log"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/trace"
	collector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	logs "go.opentelemetry.io/proto/otlp/logs/v1"
	resources "go.opentelemetry.io/proto/otlp/resource/v1"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/oncelog/oncelog"
)

// The SDK is configured only by the variables in the manual.
func TestOpenTelemetrySDK(t *testing.T) {
	n := startNode(t)
	for line := range strings.Lines(manual(t, "OpenTelemetry", n)) {
		name, value, _ := strings.Cut(strings.TrimSpace(strings.TrimPrefix(line, "export ")), "=")
		t.Setenv(name, value)
	}
	exporter, err := otlploghttp.New(t.Context(), otlploghttp.WithCompression(otlploghttp.GzipCompression))
	require.NoError(t, err)
	provider := sdk.NewLoggerProvider(
		sdk.WithProcessor(sdk.NewBatchProcessor(exporter, sdk.WithExportInterval(time.Hour))), sdk.WithResource(resource.Environment()))
	logger := provider.Logger("checkout")

	at := time.Date(2026, 12, 25, 9, 0, 0, 123456789, time.UTC)
	var failed, paid, bad, plain log.Record
	failed.SetTimestamp(at)
	failed.SetBody(attribute.StringValue("payment failed"))
	failed.SetSeverity(log.SeverityError)
	failed.SetSeverityText("ERROR")
	failed.AddAttributes(attribute.Int("http.response.status_code", 502))
	traceID, err := trace.TraceIDFromHex("5b8efff798038103d269b633813fc60c")
	require.NoError(t, err)
	spanID, err := trace.SpanIDFromHex("eee19b7ec3c1b174")
	require.NoError(t, err)
	logger.Emit(trace.ContextWithSpanContext(t.Context(), trace.NewSpanContext(trace.SpanContextConfig{TraceID: traceID, SpanID: spanID})), failed)
	paid.SetEventName("order.paid")
	paid.AddAttributes(attribute.String("log.record.uid", "order-7"))
	bad.SetBody(attribute.StringValue("secret"))
	bad.AddAttributes(attribute.String("log.record.uid", "secret\n"))
	plain.AddAttributes(attribute.Int("http.response.status_code", 200))
	for _, r := range []log.Record{paid, bad, paid, plain, plain} {
		logger.Emit(t.Context(), r)
	}
	err = provider.ForceFlush(t.Context())
	require.ErrorContains(t, err, "record 3: event_id has the control character U+000A at byte 6")
	require.ErrorContains(t, err, "1 log")
	t.Logf("the SDK's error: %v", err)
	require.NoError(t, provider.Shutdown(t.Context()))
	requireOneRejection(t, n)

	records := read(t, n)
	require.Len(t, records, 4, "an id is stored once, and equal records without one are all kept")
	require.JSONEq(t, codeBlock(t, "api-events.md", "From a record to an event"), string(records[0].Payload))
	require.Equal(t, []any{"logs", "shop", at}, []any{records[0].Topic, records[0].Source, records[0].Timestamp})
	require.Equal(t, oncelog.Key{Topic: "order.paid", EventID: "order-7"}, records[1].Key())

	totals := call(t, "GET", n.URL()+"/aggregate?topic=logs&where=attributes.http.response.status_code%3E%3D500&by=source", "", nil)
	require.Regexp(t, `"shop".*"count":1\b`, totals)
}

// Protobuf's own library encodes random requests in both ways.
func TestProtobufAndJSONGiveTheSamePayloads(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	round := 0
	rapid.Check(t, func(rt *rapid.T) {
		records := rapid.SliceOfN(rapid.Custom(anyRecord), 1, 10).Draw(rt, "records")
		request := requestOf(anyAttributes(1).Draw(rt, "resource"), rapid.String().Draw(rt, "scope"), records)
		binary, err := proto.Marshal(request)
		require.NoError(rt, err)
		// OTLP asks for the first form. The second is what libraries write by default, or on request.
		forms := [][]byte{otlpJSON(t, request), []byte(protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Format(request))}

		round++
		topic := fmt.Sprint("protobuf", round)
		require.Empty(rt, call(t, "POST", n.URL()+"/v1/logs?topic="+topic, "application/x-protobuf", binary))
		want := read(t, n, topic)
		require.Len(rt, want, len(records))
		for i, form := range forms {
			topic := fmt.Sprint("json", round, "-", i)
			require.Equal(rt, "{}", call(t, "POST", n.URL()+"/v1/logs?topic="+topic, "application/json", form))
			got := read(t, n, topic)
			require.Len(rt, got, len(want))
			for j := range want {
				require.Equal(rt, string(want[j].Payload), string(got[j].Payload))
				require.Equal(rt, want[j].Timestamp, got[j].Timestamp)
				require.Equal(rt, want[j].Source, got[j].Source)
			}
		}
	})
}

func requestOf(resource []*common.KeyValue, scope string, records []*logs.LogRecord) *collector.ExportLogsServiceRequest {
	return &collector.ExportLogsServiceRequest{ResourceLogs: []*logs.ResourceLogs{{
		Resource:  &resources.Resource{Attributes: resource},
		ScopeLogs: []*logs.ScopeLogs{{Scope: &common.InstrumentationScope{Name: scope, Version: "1"}, LogRecords: records}},
	}}}
}

var idInJSON = regexp.MustCompile(`("(?:trace|span)Id": ?")([^"]*)`)

// otlpJSON returns a request in OTLP's JSON, which has numbers for enums and hex for ids.
func otlpJSON(tb testing.TB, request proto.Message) []byte {
	tb.Helper()
	text, err := protojson.MarshalOptions{UseEnumNumbers: true}.Marshal(request)
	require.NoError(tb, err)
	return idInJSON.ReplaceAllFunc(text, func(member []byte) []byte {
		parts := idInJSON.FindSubmatch(member)
		id, err := base64.StdEncoding.AppendDecode(nil, parts[2])
		require.NoError(tb, err)
		return hex.AppendEncode([]byte(string(parts[1])), id)
	})
}

func anyRecord(t *rapid.T) *logs.LogRecord {
	id := func(length int) []byte {
		return rapid.OneOf(rapid.Just[[]byte](nil), rapid.SliceOfN(rapid.Byte(), length, length)).Draw(t, "id")
	}
	return &logs.LogRecord{
		TimeUnixNano: rapid.Uint64().Draw(t, "time"), ObservedTimeUnixNano: rapid.Uint64Range(1, 4e18).Draw(t, "observed"),
		SeverityNumber: logs.SeverityNumber(rapid.Int32Range(0, 30).Draw(t, "number")), SeverityText: rapid.String().Draw(t, "severity"),
		Body: anyValue(2).Draw(t, "body"), Attributes: anyAttributes(2).Draw(t, "attributes"), EventName: rapid.String().Draw(t, "name"),
		TraceId: id(16), SpanId: id(8), Flags: rapid.Uint32().Draw(t, "flags"),
	}
}

func anyAttributes(depth int) *rapid.Generator[[]*common.KeyValue] {
	key := rapid.OneOf(rapid.SampledFrom([]string{"a", "service.name"}), rapid.String())
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) *common.KeyValue {
		return &common.KeyValue{Key: key.Draw(t, "key"), Value: anyValue(depth).Draw(t, "value")}
	}), 0, 4)
}

func anyValue(depth int) *rapid.Generator[*common.AnyValue] {
	return rapid.Custom(func(t *rapid.T) *common.AnyValue {
		v := new(common.AnyValue)
		switch kind := rapid.IntRange(0, 7).Draw(t, "kind"); {
		case kind == 0:
			v.Value = &common.AnyValue_StringValue{StringValue: rapid.String().Draw(t, "string")}
		case kind == 1:
			v.Value = &common.AnyValue_BoolValue{BoolValue: rapid.Bool().Draw(t, "bool")}
		case kind == 2:
			v.Value = &common.AnyValue_IntValue{IntValue: rapid.Int64().Draw(t, "int")}
		case kind == 3:
			special := rapid.SampledFrom([]float64{math.NaN(), math.Inf(1), math.Inf(-1), math.Copysign(0, -1)})
			v.Value = &common.AnyValue_DoubleValue{DoubleValue: rapid.OneOf(rapid.Float64(), special).Draw(t, "double")}
		case kind == 4:
			v.Value = &common.AnyValue_BytesValue{BytesValue: rapid.SliceOf(rapid.Byte()).Draw(t, "bytes")}
		case kind == 5 && depth > 0:
			v.Value = &common.AnyValue_ArrayValue{ArrayValue: &common.ArrayValue{Values: rapid.SliceOfN(anyValue(depth-1), 0, 3).Draw(t, "array")}}
		case kind == 6 && depth > 0:
			v.Value = &common.AnyValue_KvlistValue{KvlistValue: &common.KeyValueList{Values: anyAttributes(depth-1).Draw(t, "map")}}
		}
		return v
	})
}
