package preview

import (
	"context"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
)

// Meter returns the warnings that a query for a meter's newest events gets, such as for a misspelled field. They must not
// prevent the meter, because its events may not have arrived yet. newest is the log's last position.
func Meter(ctx context.Context, log *client.Client, m *oncelog.Meter, newest uint64) []oncelog.Warning {
	totals, err := scanNewest(ctx, log, m, newest)
	if err != nil || totals.Count == 0 {
		return nil // without events, every name is unknown
	}
	return slices.DeleteFunc(totals.Warnings, func(w oncelog.Warning) bool {
		// A scan ignores aliases, so it misses an amount that has been renamed.
		hasAlias := slices.ContainsFunc(m.Aliases, func(alias string) bool { return strings.HasPrefix(alias, w.Value+"=") })
		return w.Code == oncelog.WarnRemoved || hasAlias && w.Parameter != "where"
	})
}

// Change is like [Meter] for a new revision. Its events have arrived, so it also warns of conditions that none of them meets.
func Change(ctx context.Context, log *client.Client, from, to *oncelog.Meter, newest uint64) []oncelog.Warning {
	counted, errFrom := scanNewest(ctx, log, from, newest)
	left, errTo := scanNewest(ctx, log, to, newest)
	if errFrom == nil && errTo == nil && counted.Count > 0 && left.Count == 0 {
		return []oncelog.Warning{{
			Parameter: "where", Value: strings.Join(to.Where, ", "),
			Detail: "none of the meter's newest events would count; check the spelling",
		}}
	}
	return slices.DeleteFunc(Meter(ctx, log, to, newest), func(w oncelog.Warning) bool {
		return slices.Contains(counted.Warnings, w) // the change isn't to blame
	})
}

// scanNewest runs a meter's query on the last events up to a position.
func scanNewest(ctx context.Context, log *client.Client, m *oncelog.Meter, newest uint64) (oncelog.Totals, error) {
	const sample = 10_000
	a := m.AggregationFor(&oncelog.MeterQuery{Also: true})
	a.Allowed = m.Topics
	a.After = max(newest, sample) - sample
	return log.Aggregate(ctx, a, oncelog.Stale)
}
