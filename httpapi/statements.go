package httpapi

import (
	"cmp"
	"context"
	"io"
	"iter"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// balanceRead has what the requests for a statement and for a history have in common.
type balanceRead struct {
	meter       string
	params      params
	consistency oncelog.Consistency
	format      totalsFormat
}

// newBalanceRead checks a request for the "statement" or the "history", which has its own parameters too.
func (s *Server) newBalanceRead(r *http.Request, what string, own ...string) (*balanceRead, error) {
	if err := s.guardScan(r); err != nil {
		return nil, err
	}
	known := append([]string{"where", "format", "consistency"}, own...)
	p, err := newParams(r, known...)
	if err != nil {
		return nil, badRequest("%v; a %s takes %s", err, what, strings.Join(known, ", "))
	}
	c, err := p.consistency()
	if err != nil {
		return nil, err
	}
	name := r.PathValue("name")
	format, err := p.totalsFormat(r.Header, name+"-"+what)
	if err != nil {
		return nil, err
	}
	// The read itself has no time limit, so without a majority it could wait forever.
	err = s.withTimeout(r, func(ctx context.Context) error {
		_, err := s.meters.Meter(ctx, name, c)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &balanceRead{meter: name, params: p, consistency: c, format: format}, nil
}

// meterStatement handles GET /meters/{name}/statement.
func (s *Server) meterStatement(w http.ResponseWriter, r *http.Request) error {
	read, err := s.newBalanceRead(r, "statement", "month", "debtors", "top")
	if err != nil {
		return err
	}
	var q oncelog.StatementQuery
	var by []string
	plan := func(m *oncelog.Meter, _ *time.Location) (_ oncelog.StatementQuery, err error) {
		by = m.By
		q, err = read.params.statementQuery()
		return q, err
	}
	const late = "the statement wasn't ready within the Request-Timeout of %v; allow more time, or select groups with where"
	return s.runScan(r, read.consistency, late, func(ctx context.Context, scanned func()) error {
		use := func(statement oncelog.Statement, rows iter.Seq[oncelog.StatementRow]) error {
			scanned()
			s.writeReport(w, r, read.format, statement.Log, func(out io.Writer) error {
				if read.format.media == mediaCSV {
					setStatementHeaders(w.Header(), &statement)
					return query.WriteStatementCSV(out, statement.Month, by, query.SelectDebtors(&q, rows))
				}
				summed := query.SumStatement(rows, &statement.Totals)
				return wire.WriteStatement(out, by, &statement, query.SelectDebtors(&q, summed))
			})
			return nil
		}
		return s.meters.ReadStatement(ctx, read.meter, read.consistency, plan, use)
	})
}

func (p params) statementQuery() (oncelog.StatementQuery, error) {
	q := oncelog.StatementQuery{Month: p.values.Get("month"), Where: p.values["where"]}
	// An unset variable in a script must not select the current month.
	if q.Month == "" && p.values.Has("month") {
		return q, badRequest("month must not be empty; write a month such as 2026-12, or last-month")
	}
	if err := cmp.Or(p.flag("debtors", &q.Debtors), p.count("top", &q.Top)); err != nil {
		return q, err
	}
	return q, query.CheckDebtors(&q)
}

// setStatementHeaders adds the parts of a statement that have no place in CSV.
func setStatementHeaders(h http.Header, s *oncelog.Statement) {
	h.Set("Oncelog-Closed", strconv.FormatBool(s.Closed))
	h.Set("Oncelog-After", strconv.FormatUint(s.After, 10))
	h.Set("Oncelog-Through", strconv.FormatUint(s.Through, 10))
}

// meterHistory handles GET /meters/{name}/history.
func (s *Server) meterHistory(w http.ResponseWriter, r *http.Request) error {
	read, err := s.newBalanceRead(r, "history", "after", "before", "order", "limit", "partial")
	if err != nil {
		return err
	}
	var q oncelog.HistoryQuery
	plan := func(*oncelog.Meter, *time.Location) (_ oncelog.HistoryQuery, err error) {
		q, err = read.params.historyQuery()
		return q, err
	}
	const late = "the history wasn't ready within the Request-Timeout of %v; allow more time, or index the meter's field"
	return s.runScan(r, read.consistency, late, func(ctx context.Context, scanned func()) error {
		return s.meters.ReadHistory(ctx, read.meter, read.consistency, plan, func(h oncelog.BalanceHistory) error {
			scanned()
			s.writeReport(w, r, read.format, h.Log, func(out io.Writer) error {
				if read.format.media == mediaCSV {
					setHistoryHeaders(w.Header(), &h)
					return query.WriteHistoryCSV(out, &q, h.Lines)
				}
				return wire.WriteHistory(out, &h)
			})
			return nil
		})
	})
}

// setHistoryHeaders adds the parts of a history that have no place in CSV.
func setHistoryHeaders(header http.Header, h *oncelog.BalanceHistory) {
	header.Set("Oncelog-Through", strconv.FormatUint(h.Through, 10))
	header.Set("Oncelog-More", strconv.FormatBool(h.More))
	if h.Partial {
		header.Set("Oncelog-Missing-Through", strconv.FormatUint(h.MissingThrough, 10))
	}
	if h.BroughtForward != "" {
		header.Set("Oncelog-Brought-Forward", h.BroughtForward)
	}
}

func (p params) historyQuery() (oncelog.HistoryQuery, error) {
	if p.values.Get("after") == "last" {
		return oncelog.HistoryQuery{}, badRequest("in a history, after must be a position; for the last lines, use order=-id")
	}
	q, _, err := p.query()
	if err != nil {
		return oncelog.HistoryQuery{}, err
	}
	history := oncelog.HistoryQuery{Where: q.Where, After: q.After, Before: q.Before, Order: q.Order, Limit: q.Limit}
	err = p.flag("partial", &history.Partial)
	return history, err
}
