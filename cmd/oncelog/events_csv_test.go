package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
)

func TestCSVOfEventsSaysWhatItLacks(t *testing.T) {
	t.Parallel()
	type result struct{ out, err string }
	csvOf := func(count uint64, failure error, fields ...string) (r result) {
		events := func(yield func(oncelog.Record, error) bool) {
			for id := uint64(1); id <= count; id++ {
				e := oncelog.Event{Topic: "=t", EventID: "007", Source: "s", Timestamp: time.Unix(0, 0), Payload: []byte(`{"a":1}`)}
				if id > 1000 {
					e.Payload = []byte(`{"late":1}`)
				}
				yield(oncelog.Record{ID: id, Event: e}, nil)
			}
			if failure != nil {
				yield(oncelog.Record{}, failure)
			}
		}
		var out, said strings.Builder
		_, err := printCSV(console.New(nil, &out, &said), events, fields)
		require.ErrorIs(t, err, failure)
		return result{out: out.String(), err: said.String()}
	}
	const header, line = "id,topic,event_id,timestamp,source", "1,'=t,'007,1970-01-01T00:00:00Z,s"
	require.Equal(t, result{out: header + "\n"}, csvOf(0, nil))
	require.Equal(t, result{out: header + ",b,a\n" + line + ",,1\n", err: `no matching event has the field "b"` + "\n"}, csvOf(1, nil, "b", "a"))
	require.Equal(t, `warning: the CSV has no column for "late" in 2 events; see "oncelog get 1001", and choose the columns with --field`+"\n", csvOf(1002, nil).err)
	lost := errors.New("lost")
	require.Equal(t, result{}, csvOf(0, lost))
	require.Equal(t, result{out: header + ",a\n" + line + ",1\n"}, csvOf(1, lost))
}

func TestWrongUseOfCSV(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"events --field a":         "add --output csv",
		"events -o csv --follow":   "use --output json",
		"events -o csv --field .a": `--field ".a": a field doesn't start with a dot`,
		"events -o csv --field=":   "must not be empty",
		"tail -o csv":              "table or json",
	} {
		f := do(t, "", strings.Fields(command)...)
		require.Equal(t, exitUsage, f.status, command)
		require.Contains(t, f.err, want, command)
	}
}
