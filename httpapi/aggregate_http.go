package httpapi

import (
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"mime"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// aggregate handles GET /aggregate.
func (s *Server) aggregate(w http.ResponseWriter, r *http.Request) error {
	if err := s.guardScan(r); err != nil {
		return err
	}
	p, err := s.timedParams(r, "topic", "topics", "event_id", "source", "after", "before", "since", "until", "zone",
		"where", wire.ListsParameter, "search", "whole", "partial", "log", "consistency",
		"sum", "min", "max", "avg", "distinct", "last", "p50", "p90", "p95", "p99",
		"by", "window", "empty", "empty_until", "top", "expect", "skip_invalid", "format")
	if err != nil {
		return err
	}
	until := p.values.Get("until") // p.aggregation replaces it
	a, c, err := p.aggregation(r.Header)
	if err != nil {
		return err
	}
	zone, _ := query.LoadZone(a.Zone) // p.aggregation has checked it
	if err := query.CheckLastDay(a.Since, a.Until, until, zone, p.now); err != nil {
		return err
	}
	if err := s.checkFilters(r, &a.Query); err != nil {
		return err
	}
	format, err := p.totalsFormat(r.Header, "totals")
	if err != nil {
		return err
	}
	const late = "the totals weren't ready within the Request-Timeout of %v; " +
		"allow more time, or select fewer events with topic, since or after"
	return s.runScan(r, c, late, func(ctx context.Context, scanned func()) error {
		return s.scan(ctx, a, c, func(t oncelog.Totals, rows iter.Seq[oncelog.Row]) error {
			scanned()
			t.Warnings = append(t.Warnings, query.LastDayWarnings(a.Since, a.Until, until, zone)...)
			s.writeTotals(w, r, format, new(a.Unquoted()), &t, rows)
			return nil
		})
	})
}

// runScan runs a read that may take as long as its client waits. scan must call scanned before it writes to
// the client. late is the message for an exceeded Request-Timeout, with a %v for its value.
func (s *Server) runScan(
	r *http.Request, c oncelog.Consistency, late string, scan func(ctx context.Context, scanned func()) error,
) error {
	timeout, err := requestedTimeout(r.Header)
	if err != nil {
		return err
	}
	ctx, cancel := startWork(r, timeout)
	defer cancel()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	defer s.afterFence(c, end)()
	ctx, scanned := s.attendScan(ctx, r)
	defer scanned()
	err = scan(ctx, scanned)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return notNow(http.StatusServiceUnavailable, wire.CodeUnavailable, late, timeout)
	}
	return err
}

// aggregation parses the parameters of GET /aggregate.
func (p params) aggregation(h http.Header) (a oncelog.Aggregation, c oncelog.Consistency, err error) {
	a.Zone = p.values.Get("zone")
	if p.values.Get("after") == "last" {
		p.values.Set("after", strconv.FormatUint(oncelog.Newest, 10))
	}
	if a.Query, c, err = p.query(); err != nil {
		return a, c, err
	}
	if !p.values.Has("whole") && !a.Partial {
		a.Whole = 0 // after doesn't imply it, because the response counts the removed events
	}
	a.Log = cmp.Or(p.values.Get("log"), h.Get(logHeader))
	for _, kind := range oncelog.FunctionKinds() {
		for _, field := range p.values[string(kind)] {
			a.Functions = append(a.Functions, kind.Of(field))
		}
	}
	a.By = p.values["by"]
	zone, _ := query.LoadZone(a.Zone) // p.query has checked it
	if a.Zone != "" {
		a.Zone = zone.String() // for the permalink
	}
	err = cmp.Or(
		p.flag("skip_invalid", &a.SkipInvalid), p.window(&a.Window),
		p.flag("empty", &a.Empty), p.time("empty_until", zone, p.now, &a.EmptyUntil), p.count("top", &a.Top),
	)
	if err != nil {
		return a, c, err
	}
	if value, given := p.value("expect"); given {
		expect, err := strconv.ParseUint(value, 10, 64)
		if err != nil {
			return a, c, badRequest("expect must be a number of events, not %q", value)
		}
		a.Expect = &expect
	}
	return a, c, nil
}

func (p params) window(dst *string) error {
	value, given := p.value("window")
	*dst = value
	if given && value == "" {
		return badRequest("window must not be empty; write hour, day, week, month, year, or a duration such as 5m")
	}
	return nil
}

func (p params) flag(name string, dst *bool) error {
	value, given := p.value(name)
	*dst = value == "true"
	if given && !*dst && value != "false" {
		return badRequest("%s must be true or false, not %q", name, value)
	}
	return nil
}

// totalsFormat is how a client wants its totals.
type totalsFormat struct {
	media string
	// file is the file name for a browser, or "".
	file string
}

// totalsFormat reads the parameter format, or else the Accept header. The parameter wins, because whoever
// writes a link can't choose its headers. name is for the file.
func (p params) totalsFormat(h http.Header, name string) (f totalsFormat, err error) {
	switch value, given := p.value("format"); {
	case !given:
		f.media, err = accept(h, mediaJSON, mediaCSV)
	case value == "json":
		f.media = mediaJSON
	case value == "csv":
		f.media = mediaCSV
		f.file = name + ".csv"
	default:
		err = badRequest("format must be json or csv, not %q", value)
	}
	return f, err
}

// attendScan returns a context that also ends when the client has left or the node stops. The caller
// must call stop before it writes to the client. Calling it again is harmless.
func (s *Server) attendScan(ctx context.Context, r *http.Request) (_ context.Context, stop func()) {
	ctx, stopProbes := conns.UntilClientLeaves(ctx, r)
	ctx, cancel := context.WithCancelCause(ctx)
	done := make(chan struct{})
	var attending sync.WaitGroup
	attending.Go(func() {
		// Checking only now and then lets a short scan finish while the node stops.
		check := time.NewTicker(conns.AttendInterval / 2)
		defer check.Stop()
		for ctx.Err() == nil {
			select {
			case <-done:
				return
			case <-check.C:
			}
			if s.stopping.Err() != nil {
				cancel(errStopping)
			}
		}
	})
	return ctx, sync.OnceFunc(func() {
		stopProbes()
		close(done)
		attending.Wait()
	})
}

// writeTotals sends the response to an aggregation.
func (s *Server) writeTotals(
	w http.ResponseWriter, r *http.Request, format totalsFormat,
	a *oncelog.Aggregation, t *oncelog.Totals, rows iter.Seq[oncelog.Row],
) {
	s.writeReport(w, r, format, t.Log, func(out io.Writer) error {
		if format.media == mediaCSV {
			setTotalsHeaders(w.Header(), t)
			return query.WriteCSV(out, a, rows)
		}
		return wire.WriteTotals(out, a, t, rows)
	})
}

// writeReport streams what write produces from the log with this id. write may add headers before its first byte.
func (s *Server) writeReport(
	w http.ResponseWriter, r *http.Request, format totalsFormat, log string, write func(io.Writer) error,
) {
	h := w.Header()
	h["Vary"] = varyAccept
	if log != "" {
		h.Set(logHeader, log)
	}
	if format.file != "" {
		h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": format.file}))
	}
	out := s.newChunkWriter(w, r, jsonType, nil)
	// The rows occupy memory that other aggregations may be waiting for.
	out.patience = 3 * s.cfg.StallTimeout
	if format.media == mediaCSV {
		out.contentType = csvType
	}
	if err := write(out); err != nil {
		panic(http.ErrAbortHandler)
	}
	out.finish()
}

// setTotalsHeaders adds the parts of a response that have no place in CSV.
func setTotalsHeaders(h http.Header, t *oncelog.Totals) {
	h.Set("Oncelog-Through", strconv.FormatUint(t.Through, 10))
	h.Set("Oncelog-Count", strconv.FormatUint(t.Count, 10))
	h.Set("Oncelog-Skipped", wire.SkippedHeader(t.Skipped))
	h.Set("Oncelog-Other-Groups", strconv.FormatUint(t.OtherGroups, 10))
	h.Set("Oncelog-Removed", strconv.FormatUint(t.Removed, 10))
	h.Set("Oncelog-Erased", strconv.FormatUint(t.Erased, 10))
	if t.Permalink != "" { // a meter has none
		h.Set("Oncelog-Permalink", t.Permalink)
	}
	wire.SetWarnings(h, t.Warnings)
}
