package otlp

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/shipment"
	"github.com/oncelog/oncelog/httpapi/internal/shipment/shipmenttest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// inJSON returns a request with one resource and one scope.
func inJSON(records ...string) string {
	return `{"resourceLogs":[{"scopeLogs":[{"logRecords":[` + strings.Join(records, ",") + `]}]}]}`
}

// nested returns a protobuf field that contains other fields or a string.
func nested(tag byte, content ...string) string {
	return string(protowire.AppendString([]byte{tag}, strings.Join(content, "")))
}

func inProtobuf(resource string, records ...string) string {
	for i := range records {
		records[i] = nested(groupItems, records[i])
	}
	return nested(requestResourceLogs, nested(groupItems, records...), nested(groupHeader, resource))
}

func attribute(tag byte, key, text string) string {
	return nested(tag, nested(pairKey, key), nested(pairValue, nested(valueString, text)))
}

func decode(t *testing.T, e Encoding, body string) ([]oncelog.Event, []shipment.Result) {
	t.Helper()
	events, results, err := shipmenttest.Ship(t, Source, []byte(body), e.Decode)
	require.NoError(t, err)
	return events, results
}

var payloads = map[string]string{
	`{}`:                                  `{}`,
	`{"body":{"intValue":"0"}}`:           `{"body":0}`,
	`{"body":{"boolValue":false}}`:        `{"body":false}`,
	`{"body":{"doubleValue":0}}`:          `{"body":0}`,
	`{"body":{"doubleValue":1e-7}}`:       `{"body":1e-07}`,
	`{"body":{"intValue":1e3}}`:           `{"body":1000}`,
	`{"body":{"bytesValue":"-_8"}}`:       `{"body":"+/8="}`,
	`{"body":{"kvlistValue":{}}}`:         `{}`,
	`{"body":null,"new":{"a":[]}}`:        `{}`,
	`{"eventName":"event src/main.rs:1"}`: `{"event_name":"event src/main.rs:1"}`,

	`{"body":{"stringValue":""},"severityText":"","severityNumber":0,"attributes":[],"traceId":"","spanId":"0000000000000000"}`: `{}`,

	`{"spanId":"EEE19B7EC3C1B174","severityNumber":9,"severityText":"info"}`: `{"severity":"info","severity_number":9,"span_id":"eee19b7ec3c1b174"}`,

	`{"body":{"arrayValue":{"values":[{"intValue":-9223372036854775807},{"doubleValue":"NaN"},{"doubleValue":"-Infinity"},{},{"arrayValue":{}}]}}}`: `{"body":[-9223372036854775807,"NaN","-Infinity",null,[]]}`,

	`{"attributes":[{"key":"a","value":{"intValue":1}},{"key":"b"},{"value":{"kvlistValue":{"values":[{"key":"c"}]}},"key":"a"}]}`: `{"attributes":{"b":null,"a":{"c":null}}}`,

	"{\"body\":{\"stringValue\":\"lost\"},\"body\":{\"stringValue\":\"\xff \\ud800 \\ufffd <\\n\"}}": `{"body":"� � � <\n"}`,
}

func TestPayloads(t *testing.T) {
	t.Parallel()
	for record, want := range payloads {
		events, results := decode(t, JSON, inJSON(record))
		require.Empty(t, results[0].Fault, record)
		require.Equal(t, want, string(events[0].Payload), record)
		require.Equal(t, []any{"logs", "otlp", shipmenttest.Now}, []any{events[0].Topic, events[0].Source, events[0].Timestamp})
	}
}

func TestEachRecordGetsItsOwnResourceAndScope(t *testing.T) {
	t.Parallel()
	service := func(name string) string {
		return `"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"` + name + `"}}]}`
	}
	events, _ := decode(t, JSON, `{"resourceLogs":[
		{`+service("first")+`,"scopeLogs":[{"scope":{"name":"a"},"logRecords":[{}]},{"logRecords":[{}]}]},
		{"scopeLogs":[{"logRecords":[{}],"scope":{"name":"b"}}],`+service(`la\ud800te`)+`},
		{`+service(`\n`)+`,"scopeLogs":[{"logRecords":[{}]}]},
		{"scopeLogs":[{"logRecords":[{}]}]}]}`)
	var got []string
	for _, e := range events {
		got = append(got, e.Source+" "+string(e.Payload))
	}
	require.Equal(t, []string{
		`first {"resource":{"service.name":"first"},"scope":"a"}`,
		`first {"resource":{"service.name":"first"}}`,
		`la�te {"resource":{"service.name":"la�te"},"scope":"b"}`,
		`otlp {"resource":{"service.name":"\n"}}`,
		`otlp {}`,
	}, got)
}

func TestTimes(t *testing.T) {
	t.Parallel()
	events, _ := decode(t, JSON, inJSON(
		`{"timeUnixNano":"1766126176123456789","observedTimeUnixNano":"2"}`, `{"timeUnixNano":"0","observedTimeUnixNano":2}`,
		fmt.Sprintf(`{"timeUnixNano":"%d","observedTimeUnixNano":"3"}`, math.MaxInt64), `{"timeUnixNano":"today"}`, `{"timeUnixNano":-1}`))
	for i, want := range []time.Time{time.Unix(0, 1766126176123456789), time.Unix(0, 2), time.Unix(0, 3), shipmenttest.Now, shipmenttest.Now} {
		require.Equal(t, want.UTC(), events[i].Timestamp)
	}

	observed := inJSON(`{"timeUnixNano":"1766126176000000000","observedTimeUnixNano":"1766126176000000001"}`)
	first, _ := decode(t, JSON, observed)
	again, _ := decode(t, JSON, observed)
	require.Equal(t, first[0].EventID, again[0].EventID, "an observed time shows that the clock is fine")
}

func TestBadRecordsDoNotStopTheOthers(t *testing.T) {
	t.Parallel()
	uid := func(value string) string { return `{"attributes":[{"key":"log.record.uid","value":` + value + `}]}` }
	deep := func(levels int) string {
		return `{"body":` + strings.Repeat(`{"arrayValue":{"values":[`, levels) + strings.Repeat(`]}}`, levels) + `}`
	}
	for record, want := range map[string]string{
		uid(`{"stringValue":"secret\ud800"}`):   "event_id is not valid UTF-8",
		uid("{\"stringValue\":\"secret\xff\"}"): "event_id is not valid UTF-8",
		uid(`{"boolValue":true}`):               "log.record.uid must be",
		`{"eventName":"a\udc00"}`:               "topic is not valid UTF-8",
		`{"body":{"intValue":"secret"},"a":[]}`: "intValue must be an integer",
		`{"body":{"intValue":1.5}}`:             "intValue must be an integer",
		`{"traceId":"secret"}`:                  "must be hex",
		`{"body":"secret"}`:                     "wrong JSON type",
		`["secret"]`:                            "wrong JSON type",
		deep(64):                                "deeper than 64 levels",
		deep(1000):                              "deeper than 64 levels",
		`{"severityText":"` + strings.Repeat(`\u0001`, 200_000) + `"}`:              "over the size limit",
		`{"body":{"arrayValue":{"values":[` + strings.Repeat(`{},`, 1e6) + `{}]}}}`: "over the size limit",
	} {
		events, results := decode(t, JSON, inJSON(uid(`{"intValue":"7"}`), record, deep(63)))
		require.Len(t, events, 2, want)
		require.Equal(t, "7", events[0].EventID)
		require.Contains(t, results[1].Fault, want)
		require.NotContains(t, results[1].Fault, "secret")
	}
}

var dirtyProtobuf = inProtobuf(attribute(resourceAttributes, "service.name", "a")+attribute(resourceAttributes, "service.name", "b\xff"),
	nested(recordBody, nested(valueString, "x\xff"))+nested(15<<3|delimited, "unknown"),
	attribute(recordAttributes, "log.record.uid", "\xff"),
	nested(recordBody, "\x0a\x05cut"),
	nested(recordEventName, "paid")+attribute(recordAttributes, "log.record.uid", "7"))

func TestDirtyProtobuf(t *testing.T) {
	t.Parallel()
	events, results := decode(t, Protobuf, dirtyProtobuf)
	require.Len(t, events, 2)
	require.JSONEq(t, `{"body":"x�","resource":{"service.name":"b�"}}`, string(events[0].Payload))
	require.Equal(t, "b�", events[0].Source)
	require.Equal(t, oncelog.Key{Topic: "paid", EventID: "7"}, events[1].Key())
	const message = "record 2: event_id is not valid UTF-8 at byte 0"
	require.Equal(t, nested(1<<3|delimited, "\x08\x02", nested(2<<3|delimited, message)), string(Protobuf.Response(results)))
	require.JSONEq(t, `{"partialSuccess":{"rejectedLogRecords":"2","errorMessage":"`+message+`"}}`, string(JSON.Response(results)))
}

func TestMalformedRequests(t *testing.T) {
	t.Parallel()
	for e, bodies := range map[Encoding][]string{
		JSON:     {``, `[]`, `{"resourceLogs":{}}`, inJSON(`{}`) + `{}`, inJSON(`{"body":}`), inJSON(`{"body":7,}`), inJSON(`{}`)[:30], dirtyProtobuf},
		Protobuf: {dirtyProtobuf[:20], inJSON(`{}`)},
	} {
		for _, body := range bodies {
			_, _, err := shipmenttest.Ship(t, Source, []byte(body), e.Decode)
			require.ErrorIs(t, err, shipment.ErrMalformed, "%q", body)
		}
	}
}

// A resource is copied into each record, even if the record is then rejected.
func TestAResourceCannotMultiplyWithoutLimit(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, record := range []string{"", nested(recordEventName, "\n")} {
		const size = 1_000_000
		records := slices.Repeat([]string{record}, shipment.MaxEventBytes/size+1)
		body := inProtobuf(attribute(resourceAttributes, "a", strings.Repeat("x", size)), records...)
		_, _, err := shipmenttest.Ship(t, Source, []byte(body), Protobuf.Decode)
		require.ErrorIs(t, err, oncelog.ErrTooLarge)
	}
	huge := inProtobuf(attribute(resourceAttributes, "a", strings.Repeat("x", 2<<20)), make([]string, 1000)...)
	events, results := decode(t, Protobuf, huge+inProtobuf("", ""))
	require.Len(t, events, 1, "a resource that is too large affects only its own records")
	require.Len(t, results, 1001)
}

func FuzzProtobuf(f *testing.F) {
	f.Add([]byte(dirtyProtobuf))
	f.Add([]byte(inProtobuf("", "\x09\x01\x02\x03\x04\x05\x06\x07\x08\x10\x09", nested(recordBody, nested(valueArray, nested(listValues, "\x18\x07"))))))
	f.Fuzz(func(t *testing.T, body []byte) { _, _, _ = shipmenttest.Ship(t, Source, body, Protobuf.Decode) })
}

func FuzzJSON(f *testing.F) {
	for record := range payloads {
		f.Add([]byte(inJSON(record)))
	}
	f.Add([]byte(`{"resourceLogs":[{"resource":{"attributes":[{"key":"a"}]},"scopeLogs":[{"scope":{"name":"a"},"logRecords":[{"timeUnixNano":"1"}]}]}]}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if _, results, err := shipmenttest.Ship(t, Source, body, JSON.Decode); err == nil {
			require.True(t, json.Valid(body))
			require.True(t, json.Valid(JSON.Response(results)))
		}
	})
}
