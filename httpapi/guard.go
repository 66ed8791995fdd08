package httpapi

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// guard protects against web pages that use a visitor's browser to send requests to the node. It
// rejects two kinds of requests:
//
//   - Writes from a page of another origin (CSRF).
//   - Requests for a host name that isn't the node's. An attacker can make the name of their page resolve to the node's
//     address (DNS rebinding). The browser would then let the page read and change everything.
//
// Other HTTP clients send no Origin header and use the node's name, so they are not affected. If
// the node requires a token, the name doesn't matter, because the page has no token.
func (s *Server) guard(r *http.Request) error {
	if s.origins.Check(r) != nil {
		return errCrossOrigin
	}
	if !s.cfg.Access.needsToken() && !s.isOwnHost(r.Host) {
		return misdirectedError(r)
	}
	return nil
}

// setSecurityHeaders tells browsers not to guess the type of a response, not to give it to pages of
// other origins, and not to send its URL to other sites. It also tells proxies not to cache a
// response: the next one may be different, or for a client with fewer rights.
func setSecurityHeaders(h http.Header) {
	h["Cache-Control"] = noStore
	h["X-Content-Type-Options"] = noSniff
	h["Cross-Origin-Resource-Policy"] = sameOrigin
	h["Referrer-Policy"] = noReferrer
}

var (
	noSniff    = []string{"nosniff"}
	sameOrigin = []string{"same-origin"}
	noReferrer = []string{"no-referrer"}
)

// isOwnHost reports whether the Host header of a request names this node. IP addresses are always
// accepted, because DNS rebinding needs a name. An empty host is accepted too, because only
// HTTP/1.0 clients send it, and no browser does.
func (s *Server) isOwnHost(hostport string) bool {
	if hostport == s.cfg.Addr || hostport == "" {
		return true
	}
	host := hostOf(hostport)
	_, err := netip.ParseAddr(host)
	return err == nil || slices.ContainsFunc(s.names, func(name string) bool { return strings.EqualFold(host, name) })
}

// hostOf returns the host of a host:port or of a host alone, without a trailing dot.
func hostOf(hostport string) string {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		host = strings.Trim(hostport, "[]")
	}
	return strings.TrimSuffix(host, ".")
}

func misdirectedError(r *http.Request) error {
	host := hostOf(r.Host)
	remedy := "start the node with --api-names " + host
	if conns.PeerOf(r) == nil { // another server runs the handler, so the node is embedded and has no flags
		remedy = "add " + host + " to APINames in the node's Config"
	}
	detail := fmt.Sprintf("%q is not a name of this node", host)
	if CheckName(host) == nil {
		// Other text could contain a shell command that someone might copy.
		detail += "; if clients use this name, " + remedy
	}
	return newProblem(http.StatusMisdirectedRequest, codeMisdirected, "%s", detail)
}

var hostName = regexp.MustCompile(`^[\w.][\w.-]*$`)

// CheckName returns an error if name can't be one of [Config.Names].
func CheckName(name string) error {
	if !hostName.MatchString(name) {
		return errors.New("must be a host name such as log.example.com, without scheme and port; " +
			"write other letters than a to z in the xn-- form")
	}
	return nil
}

var errCrossOrigin = newProblem(http.StatusForbidden, codeCrossOrigin,
	"web pages of another origin may not send this request")

const (
	codeCrossOrigin wire.Code = "cross_origin"
	codeMisdirected wire.Code = "misdirected"
)
