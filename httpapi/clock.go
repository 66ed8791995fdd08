package httpapi

import (
	"net/http"
	"time"

	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// timekeeper compares this machine's clock with the other nodes'.
type timekeeper interface {
	// Now returns the machine's time, unless most nodes have another. isSure is false while no majority agrees.
	Now() (now time.Time, isSure bool)
}

// now returns the timestamp for events that have none.
func (s *Server) now() time.Time {
	if s.cfg.TestClock != nil {
		return s.cfg.TestClock.Now()
	}
	now, _ := s.log.Now()
	return now
}

// clockProblem replaces a rejection that a wrong clock may have caused, so that the sender retries.
func clockProblem(rejection error) error {
	return notNow(http.StatusServiceUnavailable, wire.CodeNotReady,
		"%v, but most nodes don't confirm this node's clock; retry, or use another node", rejection)
}

// expiryError returns the error for the sender of a request whose token is no longer valid. The sender may retry if the
// token may have only expired by this machine's clock.
func expiryError(clock timekeeper, g *access.Grant) error {
	hasExpiredHere := !g.IsRoot() && !time.Now().Before(g.Expires)
	if now, isSure := clock.Now(); hasExpiredHere && (!isSure || now.Before(g.Expires)) {
		return clockProblem(g.EndError())
	}
	return newProblem(http.StatusUnauthorized, codeUnauthenticated, "%v", g.EndError())
}
