package httpapi

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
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
	// CatchUp waits until Tokens knows every token that the cluster has created. The server calls it before it
	// rejects a token as unknown. It is nil if Tokens is never behind.
	CatchUp func(context.Context) error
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

// need is what the sender of a request needs.
type need struct {
	// rights has the rights of which one is enough. It's empty if the sender needs no token.
	rights []access.Right
	// always is set if the need applies even while requests without a token are accepted.
	always bool
	// signature is set if a signature in the request identifies its sender. guard doesn't apply
	// then.
	signature bool
	// protocol is set if the sender is a log shipper. It then has more ways to send a token, and gets
	// errors in its own format.
	protocol protocol
}

// right returns the need for any one of some rights.
func right(enough ...access.Right) need { return need{rights: enough} }

// anyToken is for paths that don't exist: it only makes the server identify the sender.
var anyToken = right(access.Read)

// check returns an error unless g is sufficient. g is nil for a sender without a token.
func (n need) check(g *access.Grant) error {
	switch {
	case g == nil && n.always:
		return errAdminNeeded
	case g == nil || len(n.rights) == 0 || slices.ContainsFunc(n.rights, g.May):
		return nil
	}
	return newProblem(http.StatusForbidden, codeForbidden, "%s", g.Denial(n.rights[0]))
}

// authorize returns an error unless a request may come from its origin, and its sender has the right
// for its route. e is nil if the path has no route. The context of the returned request contains the
// sender's grant, even if the request is rejected: the audit log names the token.
func (s *Server) authorize(r *http.Request, e *endpoint) (*http.Request, error) {
	a := &s.cfg.Access
	needed := anyToken
	if e != nil {
		needed = e.needsFor(r.Method)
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
	case a.TLS != nil && !conns.IsEncrypted(r) && !conns.IsLocal(r):
		err = errTLSNeeded
	case a.IsRoot == nil || len(needed.rights) == 0:
	default:
		g, err = s.identify(r)
	}
	if err != nil && a.Insecure {
		if more, ok := s.insecure.Allow(time.Minute); ok {
			s.cfg.Logger.Warn("still insecure: requests over plain HTTP or without a token", "requests", more+1,
				"last_from", hostOf(r.RemoteAddr), "last", r.Method+" "+r.URL.Path)
		}
		g, err = nil, nil
	}
	if err == nil && e != nil {
		err = needed.check(g)
	}
	if g != nil {
		r = r.WithContext(withGrant(r.Context(), g))
	}
	return r, err
}

// tokenPatience is how long a request with an unknown token waits for the node to catch up.
const tokenPatience = time.Second

// identify returns the grant of a request's sender, or why it has none. An expired token has both.
func (s *Server) identify(r *http.Request) (*access.Grant, error) {
	a := &s.cfg.Access
	g, err := s.lookUp(r)
	if !errors.Is(err, errUnknownToken) || a.CatchUp == nil || a.Insecure {
		return g, err
	}
	// A node that is empty or behind may lack a valid token. After a 401, clients wouldn't try another node.
	ctx, cancel := context.WithTimeout(r.Context(), tokenPatience)
	defer cancel()
	if err := a.CatchUp(ctx); err != nil {
		return nil, errTokenUnchecked
	}
	return s.lookUp(r)
}

// lookUp is identify with the tokens that this node knows now.
func (s *Server) lookUp(r *http.Request) (*access.Grant, error) {
	a := &s.cfg.Access
	token := tokenOf(r)
	if token == "" {
		return a.withoutToken(r)
	}
	if g := a.grant(token); g != nil {
		return g, nil
	}
	if g := s.cfg.Access.Tokens.Expired(token); g != nil {
		return g, expiryError(s.log, g)
	}
	return nil, errUnknownToken
}

// grant returns the grant for a token, or nil if the token is not known. It calls Accepted before
// it checks the token: if the cluster drops the secret in between, the grant has already ended.
func (a *Access) grant(token string) *access.Grant {
	if accepted := a.Accepted(); a.IsRoot(token) {
		return access.NewRootToken(accepted, func() bool { return a.IsRoot(token) })
	}
	return a.Tokens.Grant(token)
}

// withoutToken returns the grant of a request that carries no token.
func (a *Access) withoutToken(r *http.Request) (*access.Grant, error) {
	if conns.IsLocal(r) { // this process has the secret anyway
		return access.NewRoot(context.Background()), nil
	}
	return a.session(r)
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
	// Anyone can get errTokenUnchecked, so it gives no details.
	errTokenUnchecked = notNow(http.StatusServiceUnavailable, wire.CodeNotReady,
		"this node doesn't know the token, but may be behind its cluster; retry, or use another node")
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
	a := &s.cfg.Access
	if !a.needsToken() || a.grant(tokenOf(r)) != nil {
		return true
	}
	_, err := a.withoutToken(r)
	return err == nil
}
