package client

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// MeterStatement returns one month of a balance. Like [Client.Aggregate], it may take any time as long as
// the node stays responsive.
//
// The error is an [oncelog.ErrRefused] if the balance lacks [oncelog.MeterStatus.Statements], or one of
// [Client.MeterTotals].
func (c *Client) MeterStatement(
	ctx context.Context, name string, q oncelog.StatementQuery, consistency oncelog.Consistency,
) (oncelog.Statement, error) {
	r, err := meterRequest(http.MethodGet, name, "/statement", wire.StatementParameters(&q, consistency))
	if err != nil {
		return oncelog.Statement{}, err
	}
	return scan(ctx, c, r.path, consistency, wire.ReadStatement)
}

// MeterHistory returns how each event has changed the balance of one group. A node scans the group's events,
// as for [Client.Aggregate].
//
// The error is an [oncelog.ErrRefused] if some of these events were removed or erased, unless q has
// [oncelog.HistoryQuery.Partial]. Otherwise, it's one of [Client.MeterStatement].
func (c *Client) MeterHistory(
	ctx context.Context, name string, q oncelog.HistoryQuery, consistency oncelog.Consistency,
) (oncelog.BalanceHistory, error) {
	r, err := meterRequest(http.MethodGet, name, "/history", wire.HistoryParameters(&q, consistency))
	if err != nil {
		return oncelog.BalanceHistory{}, err
	}
	return scan(ctx, c, r.path, consistency, wire.ReadHistory)
}
