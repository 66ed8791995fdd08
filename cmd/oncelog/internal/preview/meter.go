package preview

import (
	"context"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// Meter returns the warnings that a query for a meter's newest events gets, such as for a misspelled field. They must not
// prevent the meter, because its events may not have arrived yet. newest is the log's last position.
func Meter(ctx context.Context, log *client.Client, m *oncelog.Meter, newest uint64) []oncelog.Warning {
	const sample = 10_000
	a := m.AggregationFor(&oncelog.MeterQuery{Also: true})
	a.Allowed = m.Topics
	a.After = max(newest, sample) - sample
	totals, err := log.Aggregate(ctx, a, oncelog.Stale)
	if err != nil || totals.Count == 0 {
		return nil // without events, every name is unknown
	}
	return slices.DeleteFunc(totals.Warnings, func(w oncelog.Warning) bool { return w.Code == oncelog.WarnRemoved })
}
