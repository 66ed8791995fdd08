package httpapi

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"net/http"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// explainMeterParameters adds a remedy to an error in the parameters of a meter's totals.
func explainMeterParameters(r *http.Request, err error) error {
	for name := range r.URL.Query() {
		if oncelog.FunctionKind(name).IsPercentile() {
			return badRequest("%s: meters don't keep percentiles; use /aggregate", name)
		}
	}
	return badRequest("%v; a meter takes where, since, until, at, window, empty, held, grouped, by, distinct, also, "+
		"usage, top, partial, format and consistency; try /aggregate", err)
}

// meterTotals handles GET /meters/{name}/totals.
func (s *Server) meterTotals(w http.ResponseWriter, r *http.Request) error {
	if err := s.guardScan(r); err != nil {
		return err
	}
	p, err := s.timedParams(r, "where", "since", "until", "at", "window", "empty", "held", "grouped", "by", "distinct",
		"also", "usage", "top", "partial", "format", "consistency")
	if err != nil {
		return explainMeterParameters(r, err)
	}
	c, err := p.consistency()
	if err != nil {
		return err
	}
	name := r.PathValue("name")
	format, err := p.totalsFormat(r.Header, name)
	if err != nil {
		return err
	}
	var a oncelog.Aggregation
	var isBalance bool
	var lastDay []oncelog.Warning
	until := p.values.Get("until") // p.meterQuery replaces it
	plan := func(m *oncelog.Meter, zone *time.Location) (oncelog.MeterQuery, error) {
		q, err := p.meterQuery(zone)
		if q.Usage && format.media == mediaCSV {
			return q, badRequest("CSV has no allowances, so it can't show their usage; use format=json")
		}
		lastDay = query.LastDayWarnings(q.Since, q.Until, until, zone)
		a, isBalance = m.AggregationFor(&q), m.IsBalance()
		return q, err
	}
	return s.scanMeter(r, c, plan, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) {
		if isBalance && format.media == mediaCSV {
			a, rows = query.WithBalanceColumns(a, rows)
		}
		t.Warnings = append(t.Warnings, lastDay...)
		s.writeTotals(w, r, format, &a, &t, rows)
	})
}

// scanMeter is [Meters.ReadMeter] for the meter of a request. Finding the meter needs a majority, and has the usual time
// limit. Reading its rows may take as long as the client waits.
func (s *Server) scanMeter(
	r *http.Request, c oncelog.Consistency, plan func(*oncelog.Meter, *time.Location) (oncelog.MeterQuery, error),
	write func(oncelog.Totals, iter.Seq[oncelog.Row]),
) error {
	const late = "the totals weren't ready within the Request-Timeout of %v; allow more time, or select fewer rows with where or at"
	var isFound bool
	var readErr error
	err := s.runScan(r, c, late, func(ctx context.Context, scanned func()) error {
		ctx, end := context.WithCancelCause(ctx)
		defer end(nil)
		finding := time.AfterFunc(s.cfg.RequestTimeout, func() { end(oncelog.ErrUnavailable) })
		defer finding.Stop()
		found := func(m *oncelog.Meter, zone *time.Location) (oncelog.MeterQuery, error) {
			finding.Stop()
			isFound = true
			return plan(m, zone)
		}
		readErr = s.meters.ReadMeter(ctx, r.PathValue("name"), c, found, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
			scanned()
			write(t, rows)
			return nil
		})
		if errors.Is(readErr, context.Canceled) {
			readErr = cmp.Or(context.Cause(ctx), readErr)
		}
		return readErr
	})
	// If the time ran out before the meter was found, fewer rows wouldn't help.
	if !isFound && readErr != nil {
		return asUnavailable(readErr)
	}
	return err
}

// meterQuery parses the parameters that select a meter's rows. Times without an offset are in the zone.
func (p params) meterQuery(zone *time.Location) (q oncelog.MeterQuery, err error) {
	q.Where = p.values["where"]
	q.By = p.values["by"]
	q.Distinct = p.values["distinct"]
	until := p.values.Get("until") // p.time replaces it
	if err := p.period(zone, &q.Since, &q.Until); err != nil {
		return q, err
	}
	var grouped bool
	err = cmp.Or(
		query.CheckLastDay(q.Since, q.Until, until, zone, p.now), p.time("at", zone, p.now, &q.At), p.window(&q.Window),
		p.flag("empty", &q.Empty), p.flag("held", &q.Held), p.flag("also", &q.Also), p.flag("usage", &q.Usage), p.flag("grouped", &grouped),
		p.flag("partial", &q.Partial),
	)
	if err != nil {
		return q, err
	}
	q.Ungrouped = p.values.Has("grouped") && !grouped
	if grouped && len(q.Distinct) > 0 && len(q.By) == 0 {
		return q, badRequest("distinct without by adds up all groups, so it can't be combined with grouped=true; add by")
	}
	err = p.count("top", &q.Top)
	return q, err
}
