package eval_test

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Permalinks and the state machine depend on what fields, conditions and numbers mean. So the golden
// file is written by hand, and no flag updates it: lines can be added, but must never change.
func TestMeaningNeverChanges(t *testing.T) {
	t.Parallel()
	golden, err := os.ReadFile("testdata/meaning.golden")
	require.NoError(t, err)
	var records []oncelog.Record
	for n, line := range strings.Split(string(golden), "\n") {
		keyword, rest, _ := strings.Cut(line, " ")
		input, want, _ := strings.Cut(rest, " → ")
		input = strings.TrimSpace(input)
		var got string
		switch keyword {
		case "", "#":
			continue
		case "events":
			records = nil
			continue
		case "event":
			records = append(records, goldenRecord(len(records)+1, input))
			continue
		case "where":
			got = matchesOf(strings.Split(input, " & "), records)
		case "text":
			got = textsOf(t, input, records)
		case "number":
			a := oncelog.Aggregation{Functions: []oncelog.Function{oncelog.Max.Of("n")}}
			got = aggregate(t, a, []oncelog.Record{goldenRecord(1, `{"n":`+input+`}`)}).Rows[0].Values[0].String()
		default:
			require.Failf(t, "unknown keyword", "line %d", n+1)
		}
		assert.Equal(t, want, got, "line %d: %s", n+1, line)
	}
}

func goldenRecord(id int, payload string) oncelog.Record {
	e := oncelog.Event{Topic: "usage", EventID: fmt.Sprint("r", id), Source: "api", Payload: []byte(payload)}
	return oncelog.Record{ID: uint64(id), Event: e}
}

// matchesOf returns the positions of the matching records, "none" or "invalid".
func matchesOf(where []string, records []oncelog.Record) string {
	filter, err := eval.NewFilter(where, nil)
	if err != nil {
		return "invalid"
	}
	var ids []string
	for i := range records {
		if filter.Match(view(&records[i])) {
			ids = append(ids, strconv.Itoa(i+1))
		}
	}
	if ids == nil {
		return "none"
	}
	return strings.Join(ids, " ")
}

// textsOf returns the group of each record, with - for a missing field.
func textsOf(t *testing.T, field string, records []oncelog.Record) string {
	t.Helper()
	var groups []string
	for i := range records {
		group := aggregate(t, oncelog.Aggregation{By: []string{field}}, records[i:i+1]).Rows[0].By[0]
		if group.Null {
			group.Text = "-"
		}
		groups = append(groups, group.Text)
	}
	return strings.Join(groups, " | ")
}
