package metering

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// ReadMeter reads rows of a meter. plan receives the meter and its zone, and returns the query, so a
// caller can check permissions and parse times for the very meter that is read. use receives the totals
// without their Log and Rows, and the rows.
func (s *Service) ReadMeter(
	ctx context.Context, name string, c oncelog.Consistency,
	plan func(*oncelog.Meter, *time.Location) (oncelog.MeterQuery, error),
	use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	m, err := s.meter(ctx, name, c)
	if err != nil {
		return err
	}
	q, err := plan(&m.Meter.Meter, m.Location)
	if err != nil {
		return err
	}
	if m.IsBalance() && q.At.IsZero() {
		q.At = time.Now()
	}
	selection, err := m.Plan.Select(&q)
	if err != nil {
		return err
	}
	if err := checkReady(m); err != nil {
		return err
	}
	selection.FillUntil(time.Now())
	return s.Runner.RunMeter(ctx, m.Meter, &selection, q.Top, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
		t.Warnings = query.Doubts(oncelog.Aggregation{Query: oncelog.Query{Where: q.Where}})
		return use(t, rows)
	})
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
