package query_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

func reviewExcerpt(t *testing.T, l *memoryLog, q oncelog.Query) []oncelog.Warning {
	t.Helper()
	excerpt := must(query.NewExcerpt(q))
	for i := range l.records {
		excerpt.Add(&l.records[i])
	}
	return excerpt.Review(t.Context())
}

// requireTheSameWithoutALog requires that a matcher and an excerpt agree with the log. ask calls it, so it gets
// the queries of all tests of reviews.
func requireTheSameWithoutALog(t *testing.T, l *memoryLog, q oncelog.Query, count int) {
	t.Helper()
	matcher := must(query.NewMatcher(q))
	require.Len(t, slices.DeleteFunc(slices.Clone(l.records), func(r oncelog.Record) bool { return !matcher.Match(&r) }), count)
	want, got := must(query.Review(t.Context(), l, oncelog.Aggregation{Query: q}, nil, query.ForAdvice)), reviewExcerpt(t, l, q)
	require.Len(t, got, len(want))
	for i := range want {
		if want[i].Code != oncelog.WarnUnknownTopic {
			require.Equal(t, want[i], got[i])
		}
	}
}

func TestAnExcerptOnlyDoubtsATopicThatResemblesAnother(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		oncelog.Query
		isHarmless bool
	}{
		{oncelog.Query{Topics: []string{"signup"}}, true},
		{oncelog.Query{Allowed: []string{"stripe.*"}}, true},
		{oncelog.Query{Topics: []string{"usage", "usage2"}}, true}, // an interrupted erasure may have finished one
		{oncelog.Query{Topics: []string{"usgae"}}, false},
		{oncelog.Query{Allowed: []string{"ordr.*"}}, false},
		{oncelog.Query{Where: []string{"topic!=signup"}}, false}, // this selects everything
	} {
		warnings := reviewExcerpt(t, usageLog(), c.Query)
		require.Len(t, warnings, 1)
		require.Equal(t, c.isHarmless, query.ExplainsNoMatch(warnings[0]), warnings[0])
	}
}
