package preview

import (
	"cmp"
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
	newest = lastOf(ctx, log, to.Topics, newest)
	unconditional := *to
	unconditional.Where = nil
	all, errAll := scanNewest(ctx, log, &unconditional, newest)
	left, errLeft := scanNewest(ctx, log, to, newest)
	if errAll == nil && errLeft == nil && all.Count > 0 && left.Count == 0 {
		return []oncelog.Warning{{
			Parameter: "where", Value: strings.Join(to.Where, ", "),
			Detail: "none of the meter's newest events would count; check the spelling",
		}}
	}
	counted, _ := scanNewest(ctx, log, from, newest) // without it, there are only more warnings
	return slices.DeleteFunc(Meter(ctx, log, to, newest), func(w oncelog.Warning) bool {
		return slices.Contains(counted.Warnings, w) // the change isn't to blame
	})
}

// lastOf returns the position of the last event of some topics, which a busy topic may have left far behind. If that is
// unknown, it returns newest.
func lastOf(ctx context.Context, log *client.Client, topics oncelog.TopicPatterns, newest uint64) uint64 {
	all, _ := log.Topics(ctx)
	last := uint64(0)
	for _, t := range all {
		if topics.Match(t.Topic) {
			last = max(last, t.LastID)
		}
	}
	return cmp.Or(last, newest)
}

// scanNewest runs a meter's query on the last events before a position, and on all later ones.
func scanNewest(ctx context.Context, log *client.Client, m *oncelog.Meter, newest uint64) (oncelog.Totals, error) {
	const sample = 10_000
	a := m.AggregationFor(&oncelog.MeterQuery{Also: true})
	a.Allowed = m.Topics
	a.After = max(newest, sample) - sample
	return log.Aggregate(ctx, a, oncelog.Stale)
}
