package httpapi

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// Meters manages the meters of a cluster. The [Log] applies the limits of events.
//
// The error is an [oncelog.ErrNotFound] if a meter doesn't exist, and an [oncelog.ErrNotReady] while a
// meter whose rows are needed isn't ready.
type Meters interface {
	// CreateMeter returns an [oncelog.ErrFixed] if the meter exists with another definition.
	CreateMeter(ctx context.Context, m oncelog.Meter) (_ oncelog.MeterStatus, created bool, err error)
	// Meters returns all meters, sorted by name.
	Meters(ctx context.Context, c oncelog.Consistency) ([]oncelog.MeterStatus, error)
	Meter(ctx context.Context, name string, c oncelog.Consistency) (oncelog.MeterStatus, error)
	// ReadMeter calls plan with the meter and its time zone to get the query, and then use with the
	// totals and their rows. It returns the errors of both.
	ReadMeter(
		ctx context.Context, name string, c oncelog.Consistency,
		plan func(*oncelog.Meter, *time.Location) (oncelog.MeterQuery, error),
		use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
	) error
	RemoveMeter(ctx context.Context, name string) error
	// Forget removes rows, and lists that among the erasures of the token named by.
	Forget(ctx context.Context, f oncelog.Forgetting, by string) (oncelog.Forgotten, error)
	SetMeterKeep(ctx context.Context, name, keep string) (oncelog.MeterStatus, error)
	// ApplyMeterChange also reports whether the change has had an effect.
	ApplyMeterChange(ctx context.Context, name string, c oncelog.MeterChange) (_ oncelog.MeterStatus, hasEffect bool, _ error)
	SetThresholds(ctx context.Context, name string, t oncelog.Thresholds) (oncelog.MeterStatus, error)
	RemoveThresholds(ctx context.Context, name string) error
	SetThresholdsWithNewRules(ctx context.Context, name string, t oncelog.Thresholds) (oncelog.MeterStatus, error)
	// ReadStatement and ReadHistory work like ReadMeter.
	ReadStatement(
		ctx context.Context, name string, c oncelog.Consistency,
		plan func(*oncelog.Meter, *time.Location) (oncelog.StatementQuery, error),
		use func(oncelog.Statement, iter.Seq[oncelog.StatementRow]) error,
	) error
	ReadHistory(
		ctx context.Context, name string, c oncelog.Consistency,
		plan func(*oncelog.Meter, *time.Location) (oncelog.HistoryQuery, error),
		use func(oncelog.BalanceHistory) error,
	) error
}

// meterRoutes returns the routes for meters.
func (s *Server) meterRoutes() []route {
	type methods = map[string]handler
	read := need{right: access.Read}
	return []route{
		{"/meters", read, methods{"GET": s.meters}},
		{"/meters/{name}", read.except(rights{"PUT": {access.Define}, "PATCH": {access.Admin}, "DELETE": {access.Admin}}), methods{
			"GET": s.meter, "PUT": s.createMeter, "PATCH": s.changeMeter, "DELETE": s.removeMeter,
		}},
		{"/meters/{name}/totals", read.except(rights{"DELETE": {access.Admin}}), methods{
			"GET": s.timed(s.meterTotals), "DELETE": s.forgetRows,
		}},
		{"/meters/{name}/keep", need{right: access.Admin}, methods{"PUT": s.setMeterKeep}},
		{"/meters/{name}/thresholds", need{right: access.Admin}, methods{"PUT": s.setThresholds, "DELETE": s.removeThresholds}},
		{"/meters/{name}/statement", read, methods{"GET": s.timed(s.meterStatement)}},
		{"/meters/{name}/history", read, methods{"GET": s.timed(s.meterHistory)}},
	}
}

// mayRead returns an error unless the sender may read all topics of a meter, including future ones.
func mayRead(r *http.Request, m *oncelog.Meter) error {
	if g := grantOf(r.Context()); g != nil && !g.MayUseAll(m.AllTopics()) {
		return newProblem(http.StatusForbidden, codeForbidden,
			"the token %q may not read all topics of the meter %s", g.Name, m.Name)
	}
	return nil
}

// meters handles GET /meters.
func (s *Server) meters(w http.ResponseWriter, r *http.Request) error {
	c, err := onlyConsistency(r)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) ([]oncelog.MeterStatus, error) {
		all, err := s.log.Meters(ctx, c)
		return slices.DeleteFunc(all, func(m oncelog.MeterStatus) bool { return mayRead(r, &m.Meter) != nil }), err
	}, wire.AppendMeters)
}

// meter handles GET /meters/{name}.
func (s *Server) meter(w http.ResponseWriter, r *http.Request) error {
	c, err := onlyConsistency(r)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.MeterStatus, error) {
		m, err := s.log.Meter(ctx, r.PathValue("name"), c)
		if err != nil {
			return &m, err
		}
		return &m, mayRead(r, &m.Meter)
	}, wire.AppendMeterStatus)
}

// createMeter handles PUT /meters/{name}.
func (s *Server) createMeter(w http.ResponseWriter, r *http.Request) error {
	if _, err := newParams(r); err != nil {
		return err
	}
	m, err := readJSON(s, w, r, (*wire.Decoder).Meter)
	if err != nil {
		return err
	}
	m.Name = r.PathValue("name")
	var status oncelog.MeterStatus
	var created bool
	err = s.withTimeout(r, func(ctx context.Context) (err error) {
		status, created, err = s.log.CreateMeter(ctx, m)
		s.auditIfUnknown(r, err, "meter created", m.Name)
		return asUnknown(err)
	})
	if err != nil {
		return err
	}
	if !created {
		wire.SetWarnings(w.Header(), keepWarnings(&m, &status.Meter))
		return answer(s, w, http.StatusOK, &status, wire.AppendMeterStatus)
	}
	// The conditions are left out, because they may name a customer who is forgotten later.
	s.auditChange(r, "meter created", m.Name, "meter", m.Name, "topics", m.Topics, "sum", m.Sum, "by_fields", m.By, "window",
		m.Window, "grants", m.Grants, "after", status.CountsAfter, "also", m.Also.List(), "keep", status.Keep, "aliases", m.Aliases)
	return answer(s, w, http.StatusCreated, &status, wire.AppendMeterStatus)
}

// setMeterKeep handles PUT /meters/{name}/keep.
func (s *Server) setMeterKeep(w http.ResponseWriter, r *http.Request) error {
	if _, err := newParams(r); err != nil {
		return err
	}
	keep, err := readJSON(s, w, r, (*wire.Decoder).Keep)
	if err != nil {
		return err
	}
	return answerWith(s, w, r, func(ctx context.Context) (*oncelog.MeterStatus, error) {
		m, err := s.log.SetMeterKeep(ctx, r.PathValue("name"), keep)
		s.auditIfUnknown(r, err, "keep of a meter set", r.PathValue("name"))
		if err == nil {
			s.auditChange(r, "keep of a meter set", m.Name, "meter", m.Name, "keep", keep)
		}
		return &m, asUnknown(err)
	}, wire.AppendMeterStatus)
}

// removeMeter handles DELETE /meters/{name}.
func (s *Server) removeMeter(w http.ResponseWriter, r *http.Request) error {
	// Someone who adds where wants to forget some rows, and must not lose all of them.
	if r.URL.RawQuery != "" {
		return badRequest("removing a meter takes no parameters; to remove some rows, use DELETE /meters/{name}/totals")
	}
	name := r.PathValue("name")
	err := s.withTimeout(r, func(ctx context.Context) error { return asUnknown(s.log.RemoveMeter(ctx, name)) })
	s.auditIfUnknown(r, err, "meter removed", name)
	if err != nil {
		return err
	}
	s.auditChange(r, "meter removed", name, "meter", name)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// forgetRows handles DELETE /meters/{name}/totals.
func (s *Server) forgetRows(w http.ResponseWriter, r *http.Request) error {
	p, err := newParams(r, "where", "reason")
	if err != nil {
		return err
	}
	f := oncelog.Forgetting{Meter: r.PathValue("name"), Where: p.values["where"], Reason: p.values.Get("reason")}
	if invalid, ok := errors.AsType[*oncelog.ValidationError](f.Validate()); ok {
		return badRequest("the parameter reason %s", invalid.Fields[0].Detail)
	}
	return answerWith(s, w, r, func(ctx context.Context) (oncelog.Forgotten, error) {
		forgotten, err := s.log.Forget(ctx, f, tokenName(r))
		s.auditIfUnknown(r, err, "rows of a meter forgotten", f.Meter)
		if err == nil { // without the texts, which no journal may keep
			s.auditChange(r, "rows of a meter forgotten", f.Meter, "meter", f.Meter, "rows", forgotten.Rows, "reason", f.Reason)
		}
		return forgotten, asUnknown(err)
	}, wire.AppendForgotten)
}

// explainMeterParameters adds a remedy to an error in the parameters of a meter's totals.
func explainMeterParameters(r *http.Request, err error) error {
	for name := range r.URL.Query() {
		if oncelog.FunctionKind(name).IsPercentile() {
			return badRequest("%s: meters don't keep percentiles; use /aggregate", name)
		}
	}
	return badRequest("%v; a meter takes where, since, until, at, window, empty, held, grouped, by, distinct, also, "+
		"usage, top, format and consistency; try /aggregate", err)
}

// meterTotals handles GET /meters/{name}/totals.
func (s *Server) meterTotals(w http.ResponseWriter, r *http.Request) error {
	if err := s.guardScan(r); err != nil {
		return err
	}
	p, err := s.timedParams(r, "where", "since", "until", "at", "window", "empty", "held", "grouped", "by", "distinct",
		"also", "usage", "top", "format", "consistency")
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
	plan := func(m *oncelog.Meter, zone *time.Location) (oncelog.MeterQuery, error) {
		if err := mayRead(r, m); err != nil {
			return oncelog.MeterQuery{}, err
		}
		q, err := p.meterQuery(zone)
		if q.Usage && format.media == mediaCSV {
			return q, badRequest("CSV has no allowances, so it can't show their usage; use format=json")
		}
		a, isBalance = m.AggregationFor(&q), m.IsBalance()
		return q, err
	}
	return s.scanMeter(r, c, plan, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) {
		if isBalance && format.media == mediaCSV {
			a, rows = query.WithBalanceColumns(a, rows)
		}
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
		readErr = s.log.ReadMeter(ctx, r.PathValue("name"), c, found, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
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
	if err := p.time("since", zone, p.now, &q.Since); err != nil {
		return q, err
	}
	until := p.values.Get("until") // p.time replaces it
	if err := p.time("until", zone, p.now, &q.Until); err != nil {
		return q, err
	}
	if err := query.CheckLastDay(q.Since, q.Until, until, zone, p.now); err != nil {
		return q, err
	}
	if err := p.time("at", zone, p.now, &q.At); err != nil {
		return q, err
	}
	if err := p.window(&q.Window); err != nil {
		return q, err
	}
	if err := p.flag("empty", &q.Empty); err != nil {
		return q, err
	}
	if err := p.flag("held", &q.Held); err != nil {
		return q, err
	}
	if err := p.flag("also", &q.Also); err != nil {
		return q, err
	}
	if err := p.flag("usage", &q.Usage); err != nil {
		return q, err
	}
	var grouped bool
	if err := p.flag("grouped", &grouped); err != nil {
		return q, err
	}
	q.Ungrouped = p.values.Has("grouped") && !grouped
	if grouped && len(q.Distinct) > 0 && len(q.By) == 0 {
		return q, badRequest("distinct without by adds up all groups, so it can't be combined with grouped=true; add by")
	}
	err = p.top(&q.Top)
	return q, err
}
