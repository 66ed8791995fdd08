package httpapi

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/internal/rejection"
)

// recorder lists what has gone wrong, and who has changed what.
type recorder interface {
	// NoteRejection sets Count and At itself. isStranger means that the sender lacks a known token or signature.
	NoteRejection(r oncelog.Rejection, isStranger bool)
	// BeginQuery starts to time a query. The caller must call end once.
	BeginQuery(by, from, path string) (end func() (wasSlow bool))
	// NoteChange sets At and Node itself.
	NoteChange(c oncelog.AuditedChange)
	Audit(ctx context.Context) (oncelog.Audit, error)
}

// isPublication reports whether a request publishes events or places holds. e is nil if the path has no route.
func isPublication(r *http.Request, e *endpoint) bool {
	if e != nil && strings.HasPrefix(e.path, refundsPath) {
		return false // A rejected refund loses no event, and dry runs are rejected all the time.
	}
	return isStrayShipment(r) || e != nil && isWrite(r) && (slices.Contains(e.needs.rights, access.Publish) || e.needs.signature)
}

// noteFailure lists the error of a publication, if it's a rejection.
func (s *Server) noteFailure(r *http.Request, err error) {
	if cause, ok := rejection.CauseOf(err); ok {
		s.noteRejection(r, cause)
	}
}

func (s *Server) noteRejection(r *http.Request, cause rejection.Cause) {
	entry := oncelog.Rejection{By: senderOf(r), From: hostOf(r.RemoteAddr), Topic: cause.Topic, Reason: cause.Reason}
	if cause.Reason == string(codeUnauthenticated) || cause.Reason == string(codeSignature) {
		entry.Topic, entry.Reason = "", string(codeUnauthenticated)
		// An expired token still has its grant, and only its owner can send it.
		s.log.NoteRejection(entry, grantOf(r.Context()) == nil)
		return
	}
	// A webhook only has a topic once its signature is checked.
	isSigned := r.Pattern == inboxPath && cause.Topic != ""
	// Not all strangers get 401: some checks, such as that of TLS, come before the token's, and Insecure lets them in.
	isStranger := s.cfg.Access.IsRoot != nil && grantOf(r.Context()) == nil && !isSigned
	s.log.NoteRejection(entry, isStranger)
}

// newSlowQueryCounter returns the counter of slow queries. Its series start at 0, so that Prometheus notices the first one.
func newSlowQueryCounter() *prometheus.CounterVec {
	slow := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "oncelog_http_slow_queries_total",
		Help: "Queries that took at least 2 seconds, by documented path.",
	}, []string{"path"})
	for _, path := range []string{
		"/aggregate", "/events", "/meters/{name}/totals", "/meters/{name}/statement", "/meters/{name}/history",
	} {
		slow.WithLabelValues(path)
	}
	return slow
}

// timeQuery starts to time a query. The handler must defer end, because it may close the connection with a panic.
func (s *Server) timeQuery(r *http.Request) (end func()) {
	wasSlow := s.log.BeginQuery(senderOf(r), hostOf(r.RemoteAddr), r.Pattern)
	return func() {
		if wasSlow() {
			s.slowQueries.WithLabelValues(r.Pattern).Inc()
		}
	}
}

// timed returns a handler whose requests all count as queries.
func (s *Server) timed(h handler) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		defer s.timeQuery(r)()
		return h(w, r)
	}
}
