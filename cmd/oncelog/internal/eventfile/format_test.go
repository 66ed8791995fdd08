package eventfile

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/oncelog/oncelog"
)

// readAll returns the events that publish reads from a text.
func readAll(text string) ([]oncelog.Event, error) {
	b := NewBatches(strings.NewReader(text), Options{Zone: time.UTC})
	var all []oncelog.Event
	for {
		v, err := b.value()
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err != nil {
			return all, err
		}
		all = append(all, v.Events...)
	}
}

func gzipped(t *testing.T, text string) string {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := w.Write([]byte(text))
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return b.String()
}

func inUTF16(t *testing.T, order unicode.Endianness, mark unicode.BOMPolicy, text string) string {
	t.Helper()
	text, err := unicode.UTF16(order, mark).NewEncoder().String(text)
	require.NoError(t, err)
	return text
}

// These are the same two events, as saved by programs, databases and spreadsheets.
func TestFormsOfEvents(t *testing.T) {
	t.Parallel()
	const lines = `{"topic":"order","event_id":"007","timestamp":"2026-03-01T10:15:30Z","source":"Müller","payload":{"total":3,"of":"a;b"}}
{"topic":"order","event_id":"8","timestamp":1772360131,"source":"shop","payload":{}}
`
	const stored = `[
  {"id": 1, "topic": "order", "event_id": "007", "timestamp": "2026-03-01T10:15:30Z", "source": "Müller", "payload": {"total": 3, "of": "a;b"}, "processed_at": "2026-03-01T10:15:31Z"},
  {"processed_at": "2026-03-01T10:15:31Z", "payload": {}, "topic": "order", "event_id": "8", "timestamp": "2026-03-01T10:15:31Z", "source": "shop"}
]`
	const table = `topic,event_id,timestamp,source,payload
order,007,2026-03-01T10:15:30Z,Müller,"{""total"": 3, ""of"": ""a;b""}"
order,8,2026-03-01 10:15:31,shop,{}
`
	const semicolons = "sep=;\r\n\r\n\"Payload\";Timestamp;Event ID;topic;source;id;\r\n\"{\"\"total\"\":3,\"\"of\"\":\"\"a;b\"\"}\";2026-03-01 10:15:30;007;order;Müller;1;\r\n;;;;;;\r\n  \r\n{};1772360131;8;order;shop;2;\r\n"
	const tabs = "topic\tevent_id\ttimestamp\tsource\tpayload\norder\t007\t2026-03-01 10:15:30+00\tMüller\t{\"total\":3,\"of\":\"a;b\"}\norder\t8\t2026-03-01 10:15:31+00\tshop\t{}"
	want := []oncelog.Event{
		{Topic: "order", EventID: "007", Timestamp: time.Unix(1772360130, 0).UTC(), Source: "Müller", Payload: []byte(`{"total":3,"of":"a;b"}`)},
		{Topic: "order", EventID: "8", Timestamp: time.Unix(1772360131, 0).UTC(), Source: "shop", Payload: []byte(`{}`)},
	}
	for name, text := range map[string]string{
		"lines": lines, "stored": stored, "table": table, "semicolons": semicolons, "tabs": tabs,
		"stored lines":        strings.NewReplacer("[\n", "", "]", "", "},\n", "}\n").Replace(stored),
		"gzip":                gzipped(t, stored),
		"gzip of a table":     gzipped(t, "\ufeff"+table),
		"byte order mark":     "\ufeff" + lines,
		"UTF-16":              inUTF16(t, unicode.LittleEndian, unicode.UseBOM, tabs),
		"UTF-16, big endian":  inUTF16(t, unicode.BigEndian, unicode.UseBOM, lines),
		"Windows":             strings.ReplaceAll(lines, "\n", "\r\n\r\n"),
		"old Mac":             strings.ReplaceAll(lines, "\n", "\r"),
		"table of an old Mac": strings.ReplaceAll(table, "\n", "\r"),
	} {
		got, err := readAll(text)
		require.NoError(t, err, name)
		require.Equal(t, want, got, name)
	}
}

// If the input can't be read, the error describes what it is, and names the line.
func TestFormsThatAreRefused(t *testing.T) {
	t.Parallel()
	const header, good = "topic,event_id,timestamp,source,payload\n", "a,1,2026-03-01,s,{}\n"
	const event = `{"topic":"a","event_id":"1","timestamp":"2026-03-01","source":"s","payload":{}}`
	for text, says := range map[string]string{
		"PK\x03\x04\x14\x00":                      "the input is not text but application/zip; save it as JSON or CSV",
		"{\x00\x00\xd8}\x00":                      "for UTF-16 without a byte order mark, add --encoding utf-16le",
		"<html>":                                  `line 1: "<html>" is neither an event nor the names of its columns`,
		"\n1;2;3":                                 `line 2: "1;2;3" is neither an event nor the names of its columns`,
		"topic,event_id,timestamp,source\n":       `line 1: there is no column with the name "payload"`,
		"topic,colour\n":                          `line 1: the column "colour" is not a field of an event`,
		"topic,Topic\n":                           `line 1: there are two columns with the name "topic"`,
		header + good + "a,1,01/02/2026,s,{}":     `line 3: timestamp "01/02/2026" could begin with the day or with the month`,
		header + good + "a,1.2E+17,,,":            `line 3: event_id "1.2E+17" is a number that a spreadsheet has shortened`,
		header + good + "a,1.23456789e+17,,,":     `line 3: event_id "1.23456789e+17" is a number that a spreadsheet has shortened`,
		header + "a, 1,2026-03-01,s,{}":           `line 2: event_id " 1" has white space at its start or end`,
		header + "a,1,2026-03-01,M\xfcller,{}":    `line 2: source "M\xfcller" is not UTF-8; for a file from Excel on Windows, add --encoding windows-1252`,
		header + "a,1,2026-03-01,s,{'a':1}":       `line 2: payload "{'a':1}" isn't a JSON object: not I-JSON: '\'' where a name in quotes should be at byte 1`,
		header + `a,1,2026-03-01,s,{"a":1,"b":2}`: "line 2: 6 fields for 5 columns",
		header + ",1,2026-03-01,s,{}":             "line 2: not an event: /topic must not be empty",
		event + "\n\n" + event + event[:20]:       "line 3: the input ends within an event",
		event + "\n\n{'topic'":                    "line 3: not JSON: ",
		event + "\n{\n\"a\":\"\xff\"}":            "line 3: is not UTF-8",
		event + "\n\n" + event[:1] + `"tpoic":1}`: "line 3: not an event: /tpoic is not a field of an event",
		gzipped(t, event+"\n"+event)[:60]:         "the gzip data is truncated",
	} {
		_, err := readAll(text)
		require.ErrorContains(t, err, says, "%q", text)
	}
}
