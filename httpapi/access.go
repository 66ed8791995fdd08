package httpapi

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/loglimit"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Access decides who may use the API.
type Access struct {
	// TLS makes the server use HTTPS. It then responds to plain HTTP with an error.
	TLS *tls.Config
	// IsRoot reports whether a token may do everything. If it is set, all paths require a token,
	// except public ones such as /livez.
	IsRoot func(token string) bool
	// Accepted returns a context that ends when the cluster drops one of the secrets behind IsRoot
	// and SessionKeys. It is nil if they never change.
	Accepted func() context.Context
	// Tokens has the tokens with fewer rights. It is required if IsRoot is set.
	Tokens Tokens
	// SessionKeys returns the keys that sign browser sessions, the current key first.
	SessionKeys func() [][]byte
	// Insecure also allows plain HTTP and requests without a token, and logs how many there are.
	// Use it while you switch clients to HTTPS and tokens.
	Insecure bool
}

// needsToken reports whether a request without a token is rejected.
func (a *Access) needsToken() bool { return a.IsRoot != nil && !a.Insecure }

// curl returns what curl needs to reach the node at addr.
func (a *Access) curl(addr string) string {
	options, scheme := "", "http://"
	if a.TLS != nil {
		options, scheme = "--cacert ca.crt ", "https://"
	}
	if a.IsRoot != nil {
		options += `-H "Authorization: Bearer $TOKEN" `
	}
	return options + scheme + addr
}

// check returns an error unless g is sufficient. g is nil for a sender without a token.
func (n need) check(g *access.Grant) error {
	switch {
	case g == nil && n.always:
		return errAdminNeeded
	case g == nil || n.right == "":
		return nil
	case !g.May(n.right):
		return newProblem(http.StatusForbidden, codeForbidden, "%s", g.Refusal(n.right))
	case n.allTopics && g.Allowed() != nil:
		return newProblem(http.StatusForbidden, codeForbidden,
			"the token %q may read some topics, and this tells of all", g.Name)
	}
	return nil
}

// authorize returns an error unless a request may come from its origin, and its sender may use its
// route, which is nil if the path has none. The context of the returned request contains the
// sender's grant, even if the request is rejected: the audit log names the token.
func (s *Server) authorize(r *http.Request, rt *route) (*http.Request, error) {
	a := &s.cfg.Access
	needed := need{right: access.Read}
	if rt != nil {
		needed = rt.needs
	}
	if needed.protocol != 0 {
		r = withBearer(r)
	}
	if !needed.signature {
		if err := s.guard(r); err != nil {
			return r, err
		}
	}
	var g *access.Grant
	var err error
	switch {
	case a.TLS != nil && !isEncrypted(r):
		err = errTLSNeeded
	case a.IsRoot == nil || needed.right == "":
	case tokenOf(r) != "":
		if g = a.grant(tokenOf(r)); g == nil {
			g, err = a.refusal(tokenOf(r))
		}
	default:
		if g = a.session(r); g == nil {
			err = errNoToken
		}
	}
	if err != nil && a.Insecure {
		if more, ok := s.insecure.Allow(time.Minute); ok {
			s.cfg.Logger.Warn("still insecure: requests over plain HTTP or without a token", "requests", more+1,
				"last_from", hostOf(r.RemoteAddr), "last", r.Method+" "+r.URL.Path)
		}
		g, err = nil, nil
	}
	if err == nil && rt != nil {
		err = needed.check(g)
	}
	if g != nil {
		r = r.WithContext(withGrant(r.Context(), g))
	}
	return r, err
}

// grant returns the grant for a token, or nil if the token is not known. It calls Accepted before
// it checks the token: if the cluster drops the secret in between, the grant has already ended.
func (a *Access) grant(token string) *access.Grant {
	if accepted := a.Accepted(); a.IsRoot(token) {
		return access.NewRootToken(accepted, func() bool { return a.IsRoot(token) })
	}
	return a.Tokens.Grant(token)
}

// refusal returns the error for an invalid token. If the token has expired, it also returns its
// grant.
func (a *Access) refusal(token string) (*access.Grant, error) {
	// Other implementations of Tokens may not have this method.
	if tokens, ok := a.Tokens.(interface{ Expired(string) *access.Grant }); ok {
		if g := tokens.Expired(token); g != nil {
			return g, endedError(g)
		}
	}
	return nil, errUnknownToken
}

// endedError returns the error for the sender of a request whose token is no longer valid.
func endedError(g *access.Grant) error {
	return newProblem(http.StatusUnauthorized, codeUnauthenticated, "%v", g.EndError())
}

const (
	codeTLSNeeded       wire.Code = "tls_needed"
	codeUnauthenticated wire.Code = "unauthenticated"
	codeForbidden       wire.Code = "forbidden"
)

var (
	errTLSNeeded = newProblem(http.StatusBadRequest, codeTLSNeeded, "this port speaks HTTPS: use https://")
	errNoToken   = newProblem(http.StatusUnauthorized, codeUnauthenticated,
		`a token is needed: Authorization: Bearer …; "oncelog token create" makes one`)
	errUnknownToken = newProblem(http.StatusUnauthorized, codeUnauthenticated, "%v", access.ErrEnded)
	// errAdminNeeded is for senders without a token who want to change tokens. Otherwise, a
	// stranger could create a token before the cluster requires any.
	errAdminNeeded = newProblem(http.StatusForbidden, codeForbidden,
		"this needs a token with the right admin, even if requests without a token are accepted; "+
			"a cluster has tokens if its nodes run with --cluster-secret-file")
	// errNotReady replaces the reasons that only clients with a token may see.
	errNotReady = errors.New("the node is not ready; a request with a token gets the reason")
)

// bearer is the scheme of Authorization and WWW-Authenticate.
const bearer = "Bearer"

// challenge returns the WWW-Authenticate header for a rejected request, or "" if a token wouldn't
// help. As in RFC 6750, it names what is wrong with the token that was sent.
func challenge(r *http.Request, p *wire.Problem) string {
	switch {
	case p.Code == codeForbidden:
		return bearer + ` error="insufficient_scope"`
	case p.Status != http.StatusUnauthorized:
		return ""
	case p.Code != codeSignature && tokenOf(r) != "":
		return bearer + ` error="invalid_token"`
	}
	return bearer
}

// tokenOf returns the token of a request, or "".
func tokenOf(r *http.Request) string {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, bearer) {
		return ""
	}
	return strings.TrimSpace(token)
}

// maySeeReasons reports whether GET /readyz may show the sender why the node isn't ready.
func (s *Server) maySeeReasons(r *http.Request) bool {
	return !s.cfg.Access.needsToken() || s.cfg.Access.grant(tokenOf(r)) != nil || s.cfg.Access.session(r) != nil
}

// grantKey is the key of the sender's grant in the context of a request.
type grantKey struct{}

// withGrant returns ctx for a request whose sender has a grant. With nil, the sender may do
// everything.
func withGrant(ctx context.Context, g *access.Grant) context.Context {
	return context.WithValue(ctx, grantKey{}, g)
}

// grantOf returns the grant in the context of a request, or nil if there is none.
func grantOf(ctx context.Context) *access.Grant {
	g, _ := ctx.Value(grantKey{}).(*access.Grant)
	return g
}

// endWithGrant closes the connection of a read when the sender's token is revoked or expires, even
// in the middle of a long response. The caller must call stop when the request has ended.
func endWithGrant(r *http.Request) (stop func()) {
	g, p := grantOf(r.Context()), peerOf(r)
	if g == nil || p == nil {
		return func() {}
	}
	return g.AfterEnd(func() { _ = p.conn.Close() })
}

// grantedLog is a [Log] that only shows and accepts what the grant in the context allows. All
// handlers use it, so none can forget to check.
type grantedLog struct{ Log }

// Publish implements [Publisher].
func (l grantedLog) Publish(ctx context.Context, events []oncelog.Event) (receipts []oncelog.Receipt, err error) {
	err = admitted(ctx, events, func() error {
		receipts, err = l.Log.Publish(ctx, events)
		return err
	})
	return receipts, err
}

// Enqueue implements [Publisher].
func (l grantedLog) Enqueue(ctx context.Context, events []oncelog.Event) error {
	return admitted(ctx, events, func() error { return l.Log.Enqueue(ctx, events) })
}

// Events implements [Reader].
func (l grantedLog) Events(
	ctx context.Context, q oncelog.Query, c oncelog.Consistency,
) iter.Seq2[oncelog.Record, error] {
	limitToGrant(ctx, &q)
	return l.Log.Events(ctx, q, c)
}

// limitToGrant makes q select only topics that the grant in ctx allows.
func limitToGrant(ctx context.Context, q *oncelog.Query) {
	g := grantOf(ctx)
	switch {
	case g == nil || g.Allowed() == nil:
	case q.Allowed == nil:
		q.Allowed = g.Allowed()
	default:
		q.Allowed = q.Allowed.And(g.Allowed())
	}
}

// Stats implements [Reader]. The total counts include all topics.
func (l grantedLog) Stats(ctx context.Context, c oncelog.Consistency) (oncelog.Stats, error) {
	stats, err := l.Log.Stats(ctx, c)
	if g := grantOf(ctx); g != nil {
		stats.Topics = slices.DeleteFunc(stats.Topics, func(t oncelog.TopicStats) bool { return !g.MayUse(t.Topic) })
	}
	return stats, err
}

type laterPartKey struct{}

// asLaterPart returns the context for more events of a request that was already admitted. They count
// toward the token's rate, but only the sender's next request has to wait for that.
func asLaterPart(ctx context.Context) context.Context {
	return context.WithValue(ctx, laterPartKey{}, true)
}

// admitted calls publish if the sender may publish all of the events now.
func admitted(ctx context.Context, events []oncelog.Event, publish func() error) error {
	g := grantOf(ctx)
	if g == nil {
		return publish()
	}
	if g.Refused() {
		return endedError(g)
	}
	if err := checkTopics(g, events); err != nil {
		return err
	}
	count := len(events)
	if ctx.Value(laterPartKey{}) != nil {
		g.Charge(count)
	} else if wait := g.Take(count); wait > 0 {
		e := notNow(http.StatusTooManyRequests, wire.CodeRateLimited,
			"the token %q is limited to %d events/s on each node", g.Name, g.Rate)
		return errors.Join(e, &oncelog.QueueFullError{RetryAfter: wait})
	}
	err := publish()
	if errors.Is(err, oncelog.ErrQueueFull) || errors.Is(err, oncelog.ErrInvalid) {
		g.Return(count) // the server retries for streams and shippers, without the invalid events
	}
	return err
}

// checkTopics returns an error if g doesn't allow the topic of one of the events.
func checkTopics(g *access.Grant, events []oncelog.Event) error {
	var faults []oncelog.FieldError
	for i := range events {
		if !g.MayUse(events[i].Topic) && len(faults) < wire.MaxFaults {
			faults = append(faults, oncelog.FieldError{
				Pointer: fmt.Sprintf("/%d/topic", i),
				Detail:  fmt.Sprintf("the token %q may not publish to %q", g.Name, events[i].Topic),
			})
		}
	}
	return forbiddenTopics(faults)
}

// forbiddenTopics returns the error for topics that the sender may not use, or nil without any. It
// is also an [oncelog.ValidationError], so a stream rejects only the lines of these events.
func forbiddenTopics(faults []oncelog.FieldError) error {
	if len(faults) == 0 {
		return nil
	}
	e := newProblem(http.StatusForbidden, codeForbidden, "%s: %s", faults[0].Pointer, faults[0].Detail)
	e.Errors = faults
	return errors.Join(e, &oncelog.ValidationError{Fields: faults})
}

const (
	// sessionCookie contains the id of a token instead of the token, because browsers send cookies
	// to all ports of a host. The prefix makes browsers reject the cookie if it comes from another
	// host or over plain HTTP.
	sessionCookie = "__Host-oncelog"
	// sessionLifetime is how long a browser can go without asking for the token again.
	sessionLifetime = 12 * time.Hour
	rootSession     = "root"
)

// createSession handles POST /session. It gives a browser a cookie in exchange for a token. All
// nodes accept the cookie, and none stores it.
func (s *Server) createSession(w http.ResponseWriter, r *http.Request) error {
	a := &s.cfg.Access
	if a.SessionKeys == nil {
		return oncelog.ErrNotFound
	}
	if tokenOf(r) == "" {
		return errNoToken
	}
	g := a.grant(tokenOf(r))
	if g == nil {
		_, err := a.refusal(tokenOf(r))
		return err
	}
	id := g.ID
	if g.IsRoot() {
		id = rootSession
	}
	session := id + "." + strconv.FormatInt(time.Now().Add(sessionLifetime).Unix(), 10)
	setSession(w, session+"."+signature(a.SessionKeys()[0], session), int(sessionLifetime.Seconds()))
	return nil
}

// deleteSession handles DELETE /session.
func (s *Server) deleteSession(w http.ResponseWriter, _ *http.Request) error {
	setSession(w, "", -1)
	return nil
}

func setSession(w http.ResponseWriter, value string, seconds int) {
	http.SetCookie(w, &http.Cookie{
		Name: sessionCookie, Value: value, Path: "/", MaxAge: seconds,
		Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
	w.WriteHeader(http.StatusNoContent)
}

// signature returns the proof that a node created a session.
func signature(key []byte, session string) string {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(session))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// session returns the grant of the token that a browser used to start its session. It returns nil
// if there is no session, the session has ended, or the token is no longer valid.
func (a *Access) session(r *http.Request) *access.Grant {
	cookie, err := r.Cookie(sessionCookie)
	if err != nil || a.SessionKeys == nil {
		return nil
	}
	end := strings.LastIndexByte(cookie.Value, '.')
	if end < 0 {
		return nil
	}
	session, given := cookie.Value[:end], cookie.Value[end+1:]
	accepted := a.Accepted() // before the check, as in grant
	valid := slices.ContainsFunc(a.SessionKeys(), func(key []byte) bool {
		return hmac.Equal([]byte(given), []byte(signature(key, session)))
	})
	id, expiry, _ := strings.Cut(session, ".")
	second, err := strconv.ParseInt(expiry, 10, 64)
	switch {
	case !valid || err != nil || time.Now().Unix() >= second:
		return nil
	case id == rootSession:
		return access.NewRoot(accepted)
	}
	return a.Tokens.GrantOf(id)
}

// audit returns the logger for changes that the sender of a request has made.
func (s *Server) audit(r *http.Request) *slog.Logger {
	return s.cfg.Audit.With("by", senderOf(r), "from", hostOf(r.RemoteAddr))
}

// senderOf returns the name of the token of a request.
func senderOf(r *http.Request) string {
	if g := grantOf(r.Context()); g != nil {
		return g.Name
	}
	return "anybody"
}

// refusals logs requests whose senders lack the permission.
type refusals struct {
	// mu guards recent, which has the refusals that were logged recently.
	mu     sync.Mutex
	recent map[refusal]*loglimit.Limiter
}

// refusal identifies what is logged only once per refusalInterval.
type refusal struct {
	by, from string
	code     wire.Code
}

const (
	// refusalInterval is the shortest time between two log lines about the same refusal.
	refusalInterval = 10 * time.Second
	// maxRefusals limits the memory for refusals.
	maxRefusals = 1000
)

// add logs a refusal, unless the same kind for the same sender was logged recently.
func (l *refusals) add(logger *slog.Logger, r *http.Request, code wire.Code) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.recent == nil || len(l.recent) >= maxRefusals {
		l.recent = make(map[refusal]*loglimit.Limiter)
	}
	key := refusal{senderOf(r), hostOf(r.RemoteAddr), code}
	last := l.recent[key]
	if last == nil {
		last = new(loglimit.Limiter)
		l.recent[key] = last
	}
	more, ok := last.Allow(refusalInterval)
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
