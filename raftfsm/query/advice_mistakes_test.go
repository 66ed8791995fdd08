package query_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

func TestAFieldInAListNeverGetsQuotes(t *testing.T) {
	t.Parallel()
	check := func(where string) error { return query.CheckSelection([]string{where}, time.Time{}, time.Time{}) }
	require.NoError(t, check("items[].gift?=yes"))
	require.ErrorContains(t, check("gift?=yes"), `the ? is part of the field's name`)
	require.ErrorContains(t, check("gift?=yes"), `write "gift?"=yes`)
	err := check("items[].sku^=A")
	require.ErrorContains(t, err, "the ^ is part of the field's name")
	require.NotContains(t, err.Error(), "write")

	saved := []string{"price$>5", "items[].price$>5", "items[].size=None"}
	require.Equal(t, []string{`"price$">5`, "items[].price$>5", `items[].size="None"`}, query.Literal(saved))
}

func TestAnExclamationMarkInANameNeverJoinsTheOperator(t *testing.T) {
	t.Parallel()
	saved := []string{"Done! =yes", `Done! ="yes"`, "Done!=yes"}
	require.Equal(t, []string{"Done! = yes", `Done! = "yes"`, "Done!=yes"}, query.Canonical(saved))
	require.Equal(t, []string{`"Done!"=yes`, `"Done!"="yes"`, "Done!=yes"}, query.Literal(saved))
}

// A review only sees recent events, so the scan may find a field that only old events have.
func TestAScanCanShowThatAFieldExists(t *testing.T) {
	t.Parallel()
	l := new(memoryLog)
	l.add("usage", "2026-03-01T00:00:00Z", `{"tokens":5}`)
	withGroup := func(v oncelog.Value) []oncelog.Row { return []oncelog.Row{{By: []oncelog.Value{v}}} }
	withSkipped := func(n uint64) []oncelog.Skipped { return []oncelog.Skipped{{Field: "token", Count: n}} }
	for _, c := range []struct {
		oncelog.Aggregation
		lacks, has oncelog.Totals
	}{
		{oncelog.Aggregation{Query: oncelog.Query{Where: []string{"token>1"}}}, oncelog.Totals{}, oncelog.Totals{Count: 1}},
		{
			oncelog.Aggregation{By: []string{"token"}},
			oncelog.Totals{Count: 2, Rows: withGroup(oncelog.Value{Null: true})},
			oncelog.Totals{Count: 2, Rows: withGroup(oncelog.Value{Text: "5"})},
		},
		{
			oncelog.Aggregation{Functions: []oncelog.Function{oncelog.Sum.Of("token")}},
			oncelog.Totals{Count: 2, Skipped: withSkipped(2)},
			oncelog.Totals{Count: 2, Skipped: withSkipped(1)},
		},
	} {
		findings := query.Review(t.Context(), l, c.Aggregation, nil)
		require.NoError(t, findings.CheckBeforeScan())
		require.ErrorIs(t, findings.CheckTotals(&c.Aggregation, &c.lacks, slices.Values(c.lacks.Rows)), oncelog.ErrInvalidQuery)
		require.NoError(t, findings.CheckTotals(&c.Aggregation, &c.has, slices.Values(c.has.Rows)))
	}
}
