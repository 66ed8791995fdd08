package httpapi

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/loglimit"
)

// auditChange logs a change that the sender of a request has made, and keeps it for GET /audit. subject is what was
// changed, or "". Only the line gets attrs.
func (s *Server) auditChange(r *http.Request, action, subject string, attrs ...any) {
	s.audit(r).Info(action, attrs...) //nolint:sloglint // each caller passes a constant
	s.log.NoteChange(oncelog.AuditedChange{By: senderOf(r), From: hostOf(r.RemoteAddr), Action: action, Subject: subject})
}

// audit is [Server.auditChange] for the call's own actions and subject, if it has had an effect.
func (c *call) audit(hasEffect bool, attrs ...any) {
	if !hasEffect {
		return
	}
	for _, action := range c.actions {
		c.server.auditChange(c.Request, action, c.subject, attrs...)
	}
}

// auditIfUnknown records an attempt whose error leaves its outcome unknown. The change may still take effect, and a retry
// would then find nothing to change or to record.
func (c *call) auditIfUnknown(err error) {
	if err == nil || wire.ProblemOf(err).Outcome != wire.OutcomeUnknown {
		return
	}
	// The request may have failed before its subject was checked.
	subject := strings.ToValidUTF8(c.subject[:min(len(c.subject), oncelog.MaxNameBytes)], "")
	for _, action := range c.actions {
		c.server.auditChange(c.Request, action+" (outcome unknown)", subject, "subject", subject)
	}
}

// listChanges handles GET /audit.
func (s *Server) listChanges(ctx context.Context, _ *call) (oncelog.Audit, error) {
	return s.log.Audit(ctx)
}

// audit returns the logger for what the sender of a request has done. Call it directly only for routine work, such
// as backups, which would push the changes out of GET /audit.
func (s *Server) audit(r *http.Request) *slog.Logger {
	return s.cfg.Audit.With("by", senderOf(r), "from", hostOf(r.RemoteAddr))
}

// senderOf returns the name of the token of a request.
func senderOf(r *http.Request) string {
	if g := grantOf(r.Context()); g != nil {
		return g.Name
	}
	return noToken
}

// noToken is the name of a sender without a token.
const noToken = "anybody"

// denials logs requests whose senders lack the permission.
type denials struct {
	// mu guards recent, which has the denials that were logged recently.
	mu     sync.Mutex
	recent map[denial]*loglimit.Limiter
}

// denial identifies what is logged only once per denialInterval.
type denial struct {
	by, from string
	code     wire.Code
}

const (
	// denialInterval is the shortest time between two log lines about the same denial.
	denialInterval = 10 * time.Second
	// maxDenials limits the memory for denials.
	maxDenials = 1000
)

// add logs a denial, unless the same kind for the same sender was logged recently.
func (l *denials) add(logger *slog.Logger, r *http.Request, code wire.Code) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.recent == nil || len(l.recent) >= maxDenials {
		l.recent = make(map[denial]*loglimit.Limiter)
	}
	key := denial{senderOf(r), hostOf(r.RemoteAddr), code}
	last := l.recent[key]
	if last == nil {
		last = new(loglimit.Limiter)
		l.recent[key] = last
	}
	more, ok := last.Allow(denialInterval)
	if !ok {
		return
	}
	attrs := []slog.Attr{
		slog.String("from", key.from), slog.String("path", r.URL.Path),
		slog.String("code", string(code)), slog.String("by", key.by),
	}
	if more > 0 {
		attrs = append(attrs, slog.Int("more_before", more))
	}
	logger.LogAttrs(r.Context(), slog.LevelWarn, "refused", attrs...)
}
