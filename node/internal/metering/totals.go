package metering

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// ReadMeter reads rows of a meter. plan receives the meter and its zone, and returns the query, so a
// caller can check permissions and parse times for the very meter that is read. use receives the totals
// without their Rows, and the rows.
func (s *Service) ReadMeter(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.MeterQuery, error),
	use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	return s.withCurrent(ctx, name, c, func(m *meter.State) error { return s.readMeter(ctx, m, plan, use) })
}

func (s *Service) readMeter(
	ctx context.Context, m *meter.State,
	plan func(*oncelog.Meter, *time.Location) (oncelog.MeterQuery, error),
	use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	q, err := plan(&m.Meter.Meter, m.Location)
	if err != nil {
		return err
	}
	now := s.AgreedTime()
	if m.IsBalance() && q.At.IsZero() {
		q.At = now
	}
	// Services send their own current time, which is slightly in the past when it arrives.
	asksForThePast := now.Sub(q.At) > time.Minute
	selection, err := m.Plan.Select(&q)
	if err != nil {
		return err
	}
	if err := query.CheckSelection(q.Where, q.Since, q.Until); err != nil {
		return err
	}
	if err := checkUsage(m, &selection); err != nil {
		return err
	}
	if err := checkReady(m); err != nil {
		return err
	}
	selection.Now = now
	selection.FillUntil(now)
	return s.readKept(ctx, m, selection, &q, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
		t.Log = s.LogID().String()
		t.Warnings = append(t.Warnings, query.LastSecondWarnings(q.Since, q.Until, m.Zone)...)
		t.Warnings = append(t.Warnings, query.EmptyRanges(&oncelog.Query{Since: q.Since, Until: q.Until})...)
		if m.IsBalance() && asksForThePast {
			t.Warnings = append(t.Warnings, noHistoryWarning(q.At))
		}
		if detail := s.zones.of(m.Meter, s.Clock); detail != "" {
			t.Warnings = append(t.Warnings, oncelog.Warning{Code: oncelog.WarnDoubtful, Detail: detail})
		}
		return use(t, rows)
	})
}

// readKept is [aggregate.Runner.RunMeter] for the selected windows that haven't expired, and haven't lost events.
func (s *Service) readKept(
	ctx context.Context, m *meter.State, selection query.Selection, q *oncelog.MeterQuery,
	use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	for ctx.Err() == nil {
		kept := selection
		warnings, err := s.skipIncomplete(m, &kept, q.Partial)
		if err != nil {
			return err
		}
		err = s.Runner.RunMeter(ctx, m.Meter, &kept, q.Top, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
			t.Warnings = append(t.Warnings, warnings...)
			return use(t, rows)
		})
		if !errors.Is(err, store.ErrHorizonMoved) {
			return err
		}
		// The store shows a commit's meters a moment after its rows, so this may take a few rounds.
		now := find(s.Store.Meters(), m.Name)
		if now == nil || now.Number != m.Number {
			return notFound(m.Name)
		}
		if !bytes.Equal(now.EncodedChanges, m.EncodedChanges) {
			return store.ErrMeterChanged
		}
		m = now
	}
	return context.Cause(ctx)
}

// skipIncomplete makes a selection begin after the windows that have expired, or that lack removed events. It returns the
// warnings about them. isPartial keeps the windows that lack removed events.
func (s *Service) skipIncomplete(m *meter.State, selection *query.Selection, isPartial bool) ([]oncelog.Warning, error) {
	expired, err := selection.StartAt(m.Retention.Oldest())
	if err != nil {
		return nil, err
	}
	through, lacksRemoved, err := s.Store.MeterMayLackRemoved(m, selection)
	switch {
	case err != nil || !lacksRemoved:
		return expired, err
	case isPartial || m.Window == "":
		return append(expired, removedWarning), nil
	}
	// This start is later than the one after the expired windows, so its warning replaces the warning about them.
	warning, err := selection.SkipRemoved(through)
	return []oncelog.Warning{warning}, err
}

var removedWarning = oncelog.Warning{
	Code:   oncelog.WarnRemoved,
	Detail: "these totals may lack events that retention had removed before the meter could count them",
}

func noHistoryWarning(at time.Time) oncelog.Warning {
	return oncelog.Warning{
		Code: oncelog.WarnDoubtful, Parameter: "at", Value: at.Format(time.RFC3339),
		Detail: "only selects the valid allowances, and all amounts are the current ones; " +
			"for earlier amounts, read the meter's statement or history",
	}
}

// checkUsage rejects a read that asks for the usage of periods, but would show none.
func checkUsage(m *meter.State, selection *query.Selection) error {
	switch {
	case !selection.Usage:
		return nil
	case !m.IsBalance():
		return &query.Error{Parameter: "usage", Detail: "it describes allowances, and the meter has no grants; leave it out"}
	case !m.Statements:
		return lacksStatements(m, "usage by period")
	case !selection.ListsAllowances():
		return &query.Error{
			Parameter: "usage",
			Detail:    "it describes the allowances of one group; select one value for each of the meter's fields, and don't regroup",
		}
	}
	return nil
}

func checkReady(m *meter.State) error {
	if m.IsReady() {
		return nil
	}
	if failure := m.Failure(); failure != "" {
		return fmt.Errorf("%w: %s", oncelog.ErrRefused, failure)
	}
	return fmt.Errorf("%w: %s", oncelog.ErrNotReady, stillCounting(m))
}
