package query_test

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

func sheetRecord(id int, payload string) *oncelog.Record {
	e := oncelog.Event{Topic: "usage", EventID: fmt.Sprint("r", id), Source: "api", Payload: []byte(payload)}
	return &oncelog.Record{ID: uint64(id), Event: e}
}

// sheetOf returns the lines of a sheet, without the five columns that every sheet has.
func sheetOf(t *testing.T, fields []string, payloads ...string) (string, *query.Sheet) {
	t.Helper()
	var out strings.Builder
	sheet, err := query.NewSheet(&out, fields)
	require.NoError(t, err)
	for i, payload := range payloads {
		require.NoError(t, sheet.AddColumns(sheetRecord(i+1, payload)))
	}
	for i, payload := range payloads {
		require.NoError(t, sheet.Add(sheetRecord(i+1, payload)))
	}
	var text strings.Builder
	for line := range strings.Lines(out.String()) {
		cells := strings.SplitN(line, ",", 6)
		text.WriteString(cells[len(cells)-1])
	}
	return text.String(), sheet
}

func TestASheetHasAColumnForEachField(t *testing.T) {
	t.Parallel()
	payloads := []string{
		`{"user":{"name":"Zo\u00eb","tags":["a","b"]},"n":1.50,"none":null}`,
		`{"id":7,"topic":"t","timestamp":1,"payload":{"x":true},"":{},"/":2,"=1":""}`,
		`{"a.b":1,"a":{"b":2}}`,
	}
	const header = `user.name,user.tags,n,none,payload.id,payload.topic,payload.timestamp,payload.payload.x,/payload/,payload./,'=1,a.b,/payload/a/b`
	const want = header + `
Zoë,"[""a"",""b""]",1.5,,,,,,,,,,
,,,,7,t,1,true,{},2,"",,
,,,,,,,,,,,1,2
`
	got, sheet := sheetOf(t, nil, payloads...)
	require.Equal(t, want, got)
	require.Empty(t, sheet.Unused())

	got, sheet = sheetOf(t, strings.Split("timestamp,"+strings.Replace(header, "'", "", 1)+",payload.n", ","), payloads...)
	require.Equal(t, want, got, "each heading is the name of its field")
	require.Equal(t, []string{"none"}, sheet.Unused())

	got, _ = sheetOf(t, []string{"id"}, `{"id":"P1"}`)
	require.Equal(t, "payload.id\nP1\n", got, "as in a condition, id is a field of the payload")
}

func TestTextStaysTextInASheet(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]string{
		`"=1+1"`: "'=1+1", `"+4930123"`: "'+4930123", `"@a"`: "'@a", `"a;=1"`: `"a;=1"`, `"a\n\"b\""`: "\"a\n\"\"b\"\"\"",
		`"007"`: "'007", `"-007"`: "'-007", `"12e3"`: "'12e3", `"1234567890123456"`: "'1234567890123456", `-1234567890123456`: "'-1234567890123456",
		`123456789012345`: "123456789012345", `0`: "0", `-5`: "-5", `"0.10"`: "0.10", `12e3`: "12000", `"12ef"`: "12ef", `0.30000000000000004`: "0.30000000000000004",
	} {
		got, _ := sheetOf(t, nil, `{"v":`+value+`}`)
		require.Equal(t, "v\n"+want+"\n", got)
	}
}

func TestASheetNeverLeavesOutAField(t *testing.T) {
	t.Parallel()
	_, sheet := sheetOf(t, nil, `{"a":1}`)
	require.ErrorContains(t, sheet.Add(sheetRecord(2, `{"a":1,"b":{"c":2}}`)), `no column for "b.c" of event 2`)

	sheet, err := query.NewSheet(io.Discard, nil)
	require.NoError(t, err)
	for id := 1; id <= 1000; id++ {
		require.NoError(t, sheet.AddColumns(sheetRecord(id, fmt.Sprintf(`{"f%d":1}`, id))))
	}
	require.ErrorContains(t, sheet.AddColumns(sheetRecord(1001, `{"f1001":1}`)), "above 1,000")
}
