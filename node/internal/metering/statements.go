package metering

import (
	"context"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/shellwords"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// ReadStatement is like [Service.ReadMeter] for a month of a balance. It yields the rows of all groups that Where
// selects, and leaves Debtors, Top and Totals to the caller.
func (s *Service) ReadStatement(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error),
	use func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
) error {
	return s.withCurrent(ctx, name, c, func(m *meter.State) error { return s.readStatement(ctx, m, c, plan, use) })
}

func (s *Service) readStatement(
	ctx context.Context, m *meter.State, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error),
	use func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
) error {
	q, err := plan(&m.Meter.Meter, m.Location)
	if err != nil {
		return err
	}
	selection, err := selectAccounts(m, q.Where)
	if err != nil {
		return err
	}
	month, err := chooseMonth(q.Month, meter.MonthOf(s.now(), m.Location))
	if err != nil {
		return err
	}
	end := month.End(m.Location)
	if c != oncelog.Stale && s.LogTime().Before(end) && !s.now().Before(end) {
		if err := s.advanceLogTime(ctx); err != nil {
			return err
		}
	}
	// This comes before the rows are read, so that they include every event of a closed month.
	isClosed := !s.LogTime().Before(end)
	finish := func(p meter.Progress, rows iter.Seq[oncelog.StatementRow]) error {
		return use(oncelog.Statement{
			Month: month.String(), Zone: m.Zone, Closed: isClosed || p.Month > month,
			After: p.LastBefore(month), Through: p.LastBefore(month + 1), Log: s.LogID().String(),
		}, rows)
	}
	return s.Runner.RunStatement(ctx, m.Meter, &selection, month, s.now(), finish)
}

// now returns about the processed_at that a new event would get.
func (s *Service) now() time.Time {
	agreed, logged := s.AgreedTime(), s.LogTime()
	if agreed.Before(logged) {
		return logged
	}
	return agreed
}

// advanceLogTime adds an entry with the leader's time. This node's clock alone can't close a month, because a
// leader whose clock is behind could still store events in it.
func (s *Service) advanceLogTime(ctx context.Context) error {
	if _, err := s.Cluster.Propose(ctx, raftfsm.NewExpireHolds()); err != nil {
		return fmt.Errorf("%w: the month has ended, but it couldn't be closed: %s", oncelog.ErrUnavailable, err.Error())
	}
	return s.Cluster.CatchUp(ctx)
}

func chooseMonth(text string, current meter.Month) (meter.Month, error) {
	switch text {
	case "", "this-month":
		return current, nil
	case "last-month":
		return current - 1, nil
	}
	month, ok := meter.ParseMonth(text)
	if !ok {
		return 0, &query.Error{Parameter: "month", Value: text, Detail: "use last-month, or a month such as " + current.String()}
	}
	if month > current {
		return 0, &query.Error{Parameter: "month", Value: text, Detail: "it hasn't begun; the current month is " + current.String()}
	}
	return month, nil
}

// ReadHistory is like [Service.ReadMeter] for the history of one group of a balance.
func (s *Service) ReadHistory(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error),
	use func(oncelog.BalanceHistory) error,
) error {
	return s.withCurrent(ctx, name, c, func(m *meter.State) error { return s.readHistory(ctx, m, plan, use) })
}

func (s *Service) readHistory(
	ctx context.Context, m *meter.State,
	plan func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error),
	use func(oncelog.BalanceHistory) error,
) error {
	q, err := plan(&m.Meter.Meter, m.Location)
	if err != nil {
		return err
	}
	selection, err := selectAccounts(m, q.Where)
	switch {
	case err != nil:
		return err
	case !selection.ListsAllowances():
		detail := "a history is for one group, so give one FIELD=VALUE for " + strings.Join(m.By, " and one for ")
		return &query.Error{Parameter: "where", Detail: detail}
	case q.Order.IsByTime():
		return &query.Error{Parameter: "order", Value: q.Order.String(), Detail: "a balance follows the log's order; use id or -id"}
	case q.Limit < 0:
		return &query.Error{Parameter: "limit", Value: strconv.Itoa(q.Limit), Detail: "it can't be negative"}
	}
	return s.Runner.RunHistory(ctx, m.Meter, &selection, q, func(h oncelog.BalanceHistory) error {
		h.Log = s.LogID().String()
		return use(h)
	})
}

// selectAccounts parses the conditions of a statement or a history, if the meter can provide these.
func selectAccounts(m *meter.State, where []string) (query.Selection, error) {
	if !m.IsBalance() {
		return query.Selection{}, fmt.Errorf("%w: the meter %s has no grants, and only a balance has statements "+
			"and histories; read its totals instead", oncelog.ErrInvalidQuery, m.Name)
	}
	if !m.Statements {
		return query.Selection{}, lacksStatements(m, "statements or histories")
	}
	if err := checkReady(m); err != nil {
		return query.Selection{}, err
	}
	if err := query.CheckStrictly(where); err != nil {
		return query.Selection{}, err
	}
	return m.Plan.Select(&oncelog.MeterQuery{Where: where})
}

// lacksStatements returns the error for a read that a balance without [meter.Meter.Statements] can't serve.
func lacksStatements(m *meter.State, wanted string) error {
	var caveat string
	if m.IsRevised() {
		caveat = " (the amounts can differ, because that reads all events with the last revision)"
	}
	return fmt.Errorf("%w: the balance %s follows the rules of version 0.5.0, so it has no %s; "+
		"build a new one from its events%s: %s",
		oncelog.ErrRefused, m.Name, wanted, caveat, shellwords.RebuildBalance(new(m.Status()), m.Name+"2"))
}
