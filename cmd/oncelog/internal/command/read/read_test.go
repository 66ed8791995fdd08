package read

import (
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/console"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestMain(m *testing.M) { clitest.Main(m) }

func TestNotesOnTotals(t *testing.T) {
	t.Parallel()
	a := oncelog.Aggregation{By: []string{"customer", "usr"}, Functions: []oncelog.Function{oncelog.Last.Of("plan")}}
	require.Equal(t, []string{
		`no matching event has the field "usr"`,
		`skipped 2 events without a value in "plan"; see "oncelog get 40061"`,
		"1 erased event might have matched",
	}, notesOn(&a, &oncelog.Totals{
		Count: 2, Rows: []oncelog.Row{{By: []oncelog.Value{{Text: "acme"}, {Null: true}}}},
		Skipped: []oncelog.Skipped{{Field: "plan", Count: 2, FirstID: 40061}}, Removed: 1200, Erased: 1,
	}))
	require.Equal(t, "retention has removed 1,200 events of these topics; totals may lack them",
		cli.WarningText(wire.RemovedWarning(1200)))
}

func TestCSVOfEventsSaysWhatItLacks(t *testing.T) {
	t.Parallel()
	type result struct{ out, err string }
	csvOf := func(count uint64, failure error, fields ...string) (r result) {
		events := func(yield func(oncelog.Record, error) bool) {
			for id := uint64(1); id <= count; id++ {
				e := oncelog.Event{Topic: "=t", EventID: "007", Source: "s", Timestamp: time.Unix(0, 0), Payload: []byte(`{"a":1}`)}
				if !yield(oncelog.Record{ID: id, Event: e}, nil) {
					return
				}
			}
			if failure != nil {
				yield(oncelog.Record{}, failure)
			}
		}
		var out, said strings.Builder
		read := func(oncelog.Query) iter.Seq2[oncelog.Record, error] { return events }
		_, err := printCSV(console.New(nil, &out, &said), read, oncelog.Query{}, fields)
		require.ErrorIs(t, err, failure)
		return result{out: out.String(), err: said.String()}
	}
	const header, line = "id,topic,event_id,timestamp,source", "1,'=t,'007,1970-01-01T00:00:00Z,s"
	require.Equal(t, result{out: header + "\n"}, csvOf(0, nil))
	require.Equal(t, result{out: header + ",b,a\n" + line + ",,1\n", err: `no matching event has the field "b"` + "\n"}, csvOf(1, nil, "b", "a"))
	lost := errors.New("lost")
	require.Equal(t, result{}, csvOf(0, lost))
	require.Equal(t, result{out: header + ",a\n" + line + ",1\n"}, csvOf(1, lost, "a"))
	require.Equal(t, result{}, csvOf(1, lost), "the columns aren't known yet")
}

func TestCSVLeavesOutEventsThatArriveAfterItHasFoundTheColumns(t *testing.T) {
	t.Parallel()
	var stored []oncelog.Record
	read := func(q oncelog.Query) iter.Seq2[oncelog.Record, error] {
		id := uint64(len(stored) + 1)
		stored = append(stored, oncelog.Record{ID: id, Event: oncelog.Event{Payload: fmt.Appendf(nil, `{"f%d":7}`, id)}})
		return func(yield func(oncelog.Record, error) bool) {
			for _, r := range stored {
				if q.Before > 0 && r.ID >= q.Before || !yield(r, nil) {
					return
				}
			}
		}
	}
	var out strings.Builder
	n, err := printCSV(console.New(nil, &out, &out), read, oncelog.Query{}, nil)
	require.NoError(t, err)
	require.Equal(t, 1, n)
	require.Regexp(t, `^id,.*,source,f1\n1,.*,7\n$`, out.String())
}

// The digest is the longest value, and is only useful as a whole.
func TestTheStatisticsFitATerminal(t *testing.T) {
	t.Parallel()
	var text strings.Builder
	digest := strings.Repeat("0123456789abcdef", 4)
	require.NoError(t, showStats(&console.Console{Out: &text, Width: 80}, cli.OutputTable, &oncelog.Stats{Digest: "sha256:" + digest}))
	require.Contains(t, text.String(), "digest         "+digest+"\n")
}

func TestTopSaysWhatItRanksBy(t *testing.T) {
	t.Parallel()
	a := oncelog.Aggregation{By: []string{"m"}, Top: 1, Functions: []oncelog.Function{oncelog.P95.Of("ms")}}
	totals := oncelog.Totals{Count: 9, OtherGroups: 2}
	require.Equal(t, []string{"--top ranks by the number of events, and left out 2 groups"}, notesOn(&a, &totals))
	a.Functions = append(a.Functions, oncelog.Sum.Of("usd"), oncelog.Sum.Of("ms"))
	require.Equal(t, []string{"--top ranks by the sum of usd, and left out 2 groups"}, notesOn(&a, &totals))
}
