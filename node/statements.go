package node

import (
	"context"
	"iter"
	"time"

	"github.com/oncelog/oncelog"
)

// ReadStatement implements [httpapi.Meters]. It yields the
// rows of all groups that Where selects, and leaves Debtors, Top and Totals to the caller.
func (s service) ReadStatement(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error),
	use func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
) error {
	return s.meters.ReadStatement(ctx, name, c, plan, func(month oncelog.Statement, rows iter.Seq[oncelog.StatementRow]) error {
		month.Log = s.group.FSM.Cluster().String()
		return use(month, rows)
	})
}

// ReadHistory implements [httpapi.Meters]. The lines count toward the node's memory
// for aggregations until use returns.
func (s service) ReadHistory(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error),
	use func(oncelog.BalanceHistory) error,
) error {
	return s.meters.ReadHistory(ctx, name, c, plan, func(h oncelog.BalanceHistory) error {
		h.Log = s.group.FSM.Cluster().String()
		return use(h)
	})
}
