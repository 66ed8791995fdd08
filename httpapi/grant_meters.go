package httpapi

import (
	"context"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
)

// grantedMeters only shows the meters whose topics the grant in the context allows. It checks the meter that a read has
// found, because a check beforehand could have seen another meter with the same name. All changes need a token for all topics.
type grantedMeters struct{ meters }

// meters gives the embedded field another name than the method Meters.
type meters = Meters

// mayRead returns an error unless the sender may read all topics of a meter, including future ones.
func mayRead(ctx context.Context, m *oncelog.Meter) error {
	if g := grantOf(ctx); g != nil && !g.MayUseAll(m.AllTopics()) {
		return newProblem(http.StatusForbidden, codeForbidden,
			"the token %q may not read all topics of the meter %s", g.Name, m.Name)
	}
	return nil
}

// Meters implements [Meters].
func (g grantedMeters) Meters(ctx context.Context, c oncelog.Consistency) ([]oncelog.MeterStatus, error) {
	all, err := g.meters.Meters(ctx, c)
	return slices.DeleteFunc(all, func(m oncelog.MeterStatus) bool { return mayRead(ctx, &m.Meter) != nil }), err
}

// Meter implements [Meters].
func (g grantedMeters) Meter(ctx context.Context, name string, c oncelog.Consistency) (oncelog.MeterStatus, error) {
	m, err := g.meters.Meter(ctx, name, c)
	if err != nil {
		return m, err
	}
	return m, mayRead(ctx, &m.Meter)
}

// planner returns the query for a meter, which is in a time zone.
type planner[Q any] = func(*oncelog.Meter, *time.Location) (Q, error)

// ifGranted returns a planner that fails unless the sender may read the meter.
func ifGranted[Q any](ctx context.Context, plan planner[Q]) planner[Q] {
	return func(m *oncelog.Meter, zone *time.Location) (q Q, _ error) {
		if err := mayRead(ctx, m); err != nil {
			return q, err
		}
		return plan(m, zone)
	}
}

// ReadMeter implements [Meters].
func (g grantedMeters) ReadMeter(
	ctx context.Context, name string, c oncelog.Consistency, plan planner[oncelog.MeterQuery],
	use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	return g.meters.ReadMeter(ctx, name, c, ifGranted(ctx, plan), use)
}

// ReadStatement implements [Meters].
func (g grantedMeters) ReadStatement(
	ctx context.Context, name string, c oncelog.Consistency, plan planner[oncelog.StatementQuery],
	use func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
) error {
	return g.meters.ReadStatement(ctx, name, c, ifGranted(ctx, plan), use)
}

// ReadHistory implements [Meters].
func (g grantedMeters) ReadHistory(
	ctx context.Context, name string, c oncelog.Consistency, plan planner[oncelog.HistoryQuery],
	use func(oncelog.BalanceHistory) error,
) error {
	return g.meters.ReadHistory(ctx, name, c, ifGranted(ctx, plan), use)
}
