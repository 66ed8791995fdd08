package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// An invoice can be repeated until retention removes one of its own events.
func TestTotalsCanBeCheckedUntilTheirEventsAreRemoved(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	publish := func(tokens int) {
		_, err := n.Publish(t.Context(), oncelog.Event{
			Topic: "usage", EventID: fmt.Sprint(tokens), Source: "test", Timestamp: time.Unix(1, 0), Payload: fmt.Appendf(nil, `{"tokens":%d}`, tokens),
		})
		require.NoError(t, err)
	}
	for _, tokens := range []int{1, 20, 20, 300} {
		publish(tokens)
	}
	a := oncelog.Aggregation{Query: oncelog.Query{Where: []string{"tokens>1"}}, Functions: []oncelog.Function{oncelog.Sum.Of("tokens")}}
	invoice, err := n.local().Aggregate(t.Context(), a, oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, []oncelog.Row{{Count: 2, Values: []oncelog.Value{{Text: "320"}}}}, invoice.Rows)
	require.Equal(t, "?before=4&expect=2&log="+n.dir.Identity().ClusterID.String()+"&sum=tokens&where=tokens%3E1", invoice.Permalink)

	publish(4000)
	removeEvents(t, n, oncelog.RetentionRule{Topic: "usage", MaxEvents: 3})
	a.Log, a.Before, a.Expect = invoice.Log, invoice.Through+1, &invoice.Count
	again, err := n.local().Aggregate(t.Context(), a, oncelog.Linearizable)
	require.NoError(t, err)
	invoice.Removed, invoice.Warnings = 1, []oncelog.Warning{wire.RemovedWarning(1)}
	require.Equal(t, invoice, again)
	later := oncelog.Aggregation{Query: oncelog.Query{Since: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}}
	intact, err := n.local().Aggregate(t.Context(), later, oncelog.Linearizable)
	require.NoError(t, err)
	require.EqualValues(t, 1, intact.Removed)
	require.Empty(t, intact.Warnings, "no removed event was in this range")

	removeEvents(t, n, oncelog.RetentionRule{Topic: "usage", MaxEvents: 2})
	_, err = n.local().Aggregate(t.Context(), a, oncelog.Linearizable)
	require.ErrorIs(t, err, oncelog.ErrTrimmed)
	require.ErrorIs(t, err, oncelog.ErrUnexpectedCount)
}
