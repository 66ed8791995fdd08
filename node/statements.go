package node

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// MeterStatement returns the figures of a balance for one month. If the month has ended while the cluster was
// idle, a linearizable read closes it. The errors are those of [Node.MeterTotals], and an [oncelog.ErrRefused] if
// the balance has no [oncelog.MeterStatus.Statements].
func (n *Node) MeterStatement(
	ctx context.Context, name string, q oncelog.StatementQuery, c oncelog.Consistency,
) (statement oncelog.Statement, err error) {
	if err := query.CheckDebtors(&q); err != nil {
		return statement, err
	}
	plan := func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error) { return q, nil }
	err = n.ReadStatement(ctx, name, c, plan, func(s oncelog.Statement, rows iter.Seq[oncelog.StatementRow]) error {
		statement = s
		for row := range query.SelectDebtors(&q, query.SumStatement(rows, &statement.Totals)) {
			row.By = slices.Clone(row.By)
			statement.Rows = append(statement.Rows, row)
		}
		return nil
	})
	return statement, err
}

// ReadStatement is to [Node.MeterStatement] what [Node.ReadMeter] is to [Node.MeterTotals]. It yields the
// rows of all groups that Where selects, and leaves Debtors, Top and Totals to the caller.
func (n *Node) ReadStatement(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error),
	use func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
) error {
	return n.meters.ReadStatement(ctx, name, c, plan, func(s oncelog.Statement, rows iter.Seq[oncelog.StatementRow]) error {
		s.Log = n.group.FSM.Cluster().String()
		return use(s, rows)
	})
}

// MeterHistory explains the balance of one group. It scans all the group's events, whichever lines q selects. The
// errors are those of [Node.MeterStatement]. It's also an [oncelog.ErrRefused] if one of these events was removed
// or erased, unless q has [oncelog.HistoryQuery.Partial].
func (n *Node) MeterHistory(
	ctx context.Context, name string, q oncelog.HistoryQuery, c oncelog.Consistency,
) (history oncelog.BalanceHistory, err error) {
	plan := func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error) { return q, nil }
	err = n.ReadHistory(ctx, name, c, plan, func(h oncelog.BalanceHistory) error {
		history = h
		return nil
	})
	return history, err
}

// ReadHistory is [Node.MeterHistory] with a plan, as in [Node.ReadMeter]. The lines count toward the node's memory
// for aggregations until use returns.
func (n *Node) ReadHistory(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error),
	use func(oncelog.BalanceHistory) error,
) error {
	return n.meters.ReadHistory(ctx, name, c, plan, func(h oncelog.BalanceHistory) error {
		h.Log = n.group.FSM.Cluster().String()
		return use(h)
	})
}
