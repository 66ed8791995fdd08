package eventfile

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/oncelog/oncelog"
)

// readPayloads returns the events that publish creates from the payloads in a text. The flags are
// names of fields.
func readPayloads(t *testing.T, text, timestampFrom string, idsFrom ...string) ([]oncelog.Event, error) {
	t.Helper()
	p := &Payloads{Topic: "order", Source: "shop", Timestamp: time.Unix(1772360130, 0).UTC()}
	for _, name := range idsFrom {
		field, err := ParseField(name)
		require.NoError(t, err)
		p.IDs = append(p.IDs, field)
	}
	if timestampFrom != "" {
		field, err := ParseField(timestampFrom)
		require.NoError(t, err)
		p.Time = []Field{field}
	}
	b := NewBatches(strings.NewReader(text), Options{Payloads: p, Zone: time.UTC, AsIs: true})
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

func TestPayloads(t *testing.T) {
	t.Parallel()
	const table = "order_id,of,total,\n12345678901234567890,\"a, b\",3.50,\n,,,\n007,\"Mü\"\"ller\",,"
	const tablePayloads = `12345678901234567890 {"order_id":"12345678901234567890","of":"a, b","total":"3.50"} 007 {"order_id":"007","of":"Mü\"ller","total":""}`
	for _, c := range []struct {
		name, text, want string
		ids              []string
	}{
		{"lines", `{"order_id": 12345678901234567890, "total": 3.50}` + "\n" + `{"order_id": "007"}`, `12345678901234567890 {"order_id":12345678901234567890,"total":3.50} 007 {"order_id":"007"}`, []string{"/order_id"}},
		{"an array", `[{"order_id": 1}, {"order_id": 2}]`, `1 {"order_id":1} 2 {"order_id":2}`, []string{"order_id"}},
		{"nested", `{"a/b": {"lines": [{"id": "x"}]}}`, `x {"a/b":{"lines":[{"id":"x"}]}}`, []string{"/a~1b/lines/0/id"}},
		{"two parts", `{"a": "x/y", "b": "z"}{"a": "x", "b": "y/z"}`, `x~1y/z {"a":"x/y","b":"z"} x/y~1z {"a":"x","b":"y/z"}`, []string{"/a", "/b"}},
		{"table", table, tablePayloads, []string{"/order_id"}},
		{"table, by the name of the column", table, tablePayloads, []string{"order_id"}},
		{"Excel", inUTF16(t, unicode.LittleEndian, unicode.UseBOM, strings.ReplaceAll("sep=;\n"+table, "\n", "\r\n")), tablePayloads, []string{"order_id"}},
		{"semicolons", "\ufeff\"Amount, EUR\";Order ID\r\n3,50;17\r\n", `17 {"Amount, EUR":"3,50","Order ID":"17"}`, []string{"Order ID"}},
		{"gzip", gzipped(t, table), tablePayloads, []string{"order_id"}},
		{"only a header", "order_id,total\n", "", []string{"order_id"}},
	} {
		events, err := readPayloads(t, c.text, "", c.ids...)
		require.NoError(t, err, c.name)
		var got []string
		for _, e := range events {
			require.Equal(t, oncelog.Event{Topic: "order", EventID: e.EventID, Source: "shop", Timestamp: time.Unix(1772360130, 0).UTC(), Payload: e.Payload}, e)
			got = append(got, e.EventID, string(e.Payload))
		}
		require.Equal(t, c.want, strings.Join(got, " "), c.name)
	}
	for _, text := range []string{`{"order_id": 1, "created_at": 1772360131}`, "order_id,created_at\n1,2026-03-01 10:15:31"} {
		events, err := readPayloads(t, text, "/created_at", "/order_id")
		require.NoError(t, err)
		require.Equal(t, time.Unix(1772360131, 0).UTC(), events[0].Timestamp)
	}
}

// This is one day, as spreadsheets write it in different countries. Each form is either read
// correctly or refused with its cause.
func TestDatesOfSpreadsheets(t *testing.T) {
	t.Parallel()
	for _, day := range []string{"2026-03-01", "2026/03/01", "2026-03-01 00:00", "1 Mar 2026", "01-Mar-2026 00:00:00", "March 1, 2026", "Mar 1, 2026 12:00 AM", "20260301", "20260301000000", "1 March 2026 at 1:00 +01:00", "1772323200"} {
		events, err := readPayloads(t, "id;at\r\n1;"+day, "at", "id")
		require.NoError(t, err)
		require.Equal(t, time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC), events[0].Timestamp, day)
	}
	for day, says := range map[string]string{
		"3/1/2026":                "could begin with the day or with the month",
		"01.03.2026":              "could begin with the day or with the month",
		"46082":                   "could be a date or a Unix time",
		"1,77232E+12":             "is a Unix time that was shortened",
		"Mar 1, 2026 3:05 PM PST": `ends with " PST"`,
		"1-Mar-26":                "is not a timestamp",
		"2026-03-01 12:00 AM":     `ends with " AM"`,
	} {
		_, err := readPayloads(t, "id;at\r\n1;"+day, "at", "id")
		require.ErrorContains(t, err, `line 2: at "`+day+`" `+says)
	}
}

func TestPayloadsThatAreRefused(t *testing.T) {
	t.Parallel()
	for text, says := range map[string]string{
		"{\"id\": 1}\n{\"other\": 1}":    "line 2: /id is missing",
		`{"id": ""}`:                     "line 1: /id is empty",
		`{"id": null}`:                   "line 1: /id is null, and must be a text or a number",
		`{"id": {"a": 1}}`:               `line 1: /id is {"a":1}, and must be a text or a number`,
		`{"id": 1.2345678901234568e+21}`: "line 1: /id is 1.2345678901234568e+21, which lacks digits of the number",
		"[{\"id\": 1},\n5]":              "line 2: not an event: /1/payload must be a JSON object",
		"total,of\n1,2":                  "line 1: there is no column id; the columns are total, of",
		"id,id\n1,2":                     `line 1: there are two columns with the name "id"`,
		"id,of\n1,a\n,b":                 "line 3: /id is empty",
		"id,of\n1.2E+17,a":               `line 2: id "1.2E+17" is a number that a spreadsheet has shortened`,
		"id,of\n1,M\xfcller":             `line 2: of "M\xfcller" is not UTF-8; for a file from Excel on Windows, add --encoding windows-1252`,
		"id,of\n1,a,b":                   "line 2: 3 fields for 2 columns",
		"id,of\n1,a\n2,\"b\n3,c\n":       "line 3: a quote is misplaced or never closed",
		"{\"id\":1}\n{\"id\":2,}":        "line 2: not JSON: ",
	} {
		_, err := readPayloads(t, text, "", "/id")
		require.ErrorContains(t, err, says, "%q", text)
	}
	_, err := readPayloads(t, "id,at\n1,01/02/2026", "at", "id")
	require.ErrorContains(t, err, `line 2: at "01/02/2026" could begin with the day or with the month`)
}
