package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// TestClock is a clock that a test can move ahead. Both advances return when everything that was due has happened.
type TestClock interface {
	Now() time.Time
	Advance(context.Context, time.Duration) error
	AdvanceTo(context.Context, time.Time) error
}

var errNoTestClock = fmt.Errorf(`%w: this node has no test clock; start one with "oncelog serve --temporary --clock 2030-01-15"`,
	oncelog.ErrNotFound)

// showClock handles GET /test/clock.
func (s *Server) showClock(w http.ResponseWriter, r *http.Request) error {
	if s.cfg.TestClock == nil {
		return errNoTestClock
	}
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return err
	}
	return s.writeResult(w, http.StatusOK, map[string]time.Time{"now": s.cfg.TestClock.Now().Truncate(time.Millisecond)})
}

// advanceClock handles POST /test/clock. It has no timeout, because each step of an advance has one.
func (s *Server) advanceClock(w http.ResponseWriter, r *http.Request) error {
	if s.cfg.TestClock == nil {
		return errNoTestClock
	}
	if err := needsContentType(w, r); err != nil {
		return err
	}
	a, err := readJSON(s, w, r, func(d *wire.Decoder, text []byte) (wire.Advance, error) {
		return d.Advance(text, query.ParseDuration)
	})
	if err != nil {
		return err
	}
	if a.To.IsZero() {
		err = s.cfg.TestClock.Advance(r.Context(), a.By)
	} else {
		err = s.cfg.TestClock.AdvanceTo(r.Context(), a.To)
	}
	if err != nil {
		return err
	}
	return s.showClock(w, r)
}
