package httpapi

import (
	"net/http"
	"time"

	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// timekeeper is a [Log] that compares this machine's clock with the other nodes'.
type timekeeper interface {
	// Now returns the machine's time, unless most nodes have another. isSure is false while no majority agrees.
	Now() (now time.Time, isSure bool)
}

// now returns the timestamp for events that have none.
func (s *Server) now() time.Time {
	now, _ := s.backend.Now()
	return now
}

// clockProblem replaces a rejection that a wrong clock may have caused, so that the sender retries.
func clockProblem(rejection error) error {
	return notNow(http.StatusServiceUnavailable, wire.CodeNotReady,
		"%v, but most nodes don't confirm this node's clock; retry, or use another node", rejection)
}

// expiryError is [endedError], unless the token may have only expired by this machine's clock.
func (s *Server) expiryError(g *access.Grant) error {
	hasExpiredHere := !g.IsRoot() && !time.Now().Before(g.Expires)
	if now, isSure := s.backend.Now(); hasExpiredHere && (!isSure || now.Before(g.Expires)) {
		return clockProblem(g.EndError())
	}
	return endedError(g)
}
