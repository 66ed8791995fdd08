package client

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/oncelog/oncelog/httpapi/wire"
)

// outdatedError means that a node runs a version that lacks a feature. During a rolling
// upgrade, another node may have it. It matches [errors.ErrUnsupported].
type outdatedError struct {
	node *target
	// feature is what the node can't do.
	feature string
	answer  error
}

func (e *outdatedError) Error() string {
	return fmt.Sprintf("the node at %s can't %s: upgrade it", e.node.base, e.feature)
}

func (e *outdatedError) Unwrap() []error { return []error{errors.ErrUnsupported, e.answer} }

// asOutdated returns an [*outdatedError] if a node's response shows that it doesn't know the
// request, and any other response unchanged.
func asOutdated(t *target, r request, answer error) error {
	p, ok := errors.AsType[*wire.Problem](answer)
	if !ok {
		return answer
	}
	// This client only sends what a node of its own version knows, so the caller can't be at fault.
	if part := unknownPart(r, p); part != "" {
		return &outdatedError{t, "handle " + part, answer}
	}
	if route := unknownRoute(r, p); route != "" {
		// Without the response, the error isn't an ErrNotFound, which would mean that an event or a meter doesn't exist.
		return &outdatedError{t, "handle " + route, errors.ErrUnsupported}
	}
	return answer
}

// unknownPart names a parameter or a field of the request that the node doesn't know. It returns "" if
// there is none.
func unknownPart(r request, p *wire.Problem) string {
	for _, f := range p.Errors {
		if strings.HasPrefix(f.Detail, unknownField) {
			return "the field " + f.Pointer
		}
	}
	_, query, _ := strings.Cut(r.path, "?")
	sent, _ := url.ParseQuery(query) // the client has encoded it
	for name := range sent {
		if p.Status == http.StatusBadRequest && strings.HasPrefix(p.Detail, fmt.Sprintf(unknownParameter, name)) {
			return "the parameter " + name
		}
	}
	return ""
}

// unknownRoute returns the request's method and path if the node doesn't serve them, or else "".
func unknownRoute(r request, p *wire.Problem) string {
	route, _, _ := strings.Cut(r.path, "?")
	// If the node names another path, the target's URL is wrong. An unclean path means that the caller passed a name
	// such as "" or ".".
	lacksPath := p.Code == wire.CodeNotFound && strings.Contains(p.Detail, fmt.Sprintf(unknownPath, route)) &&
		path.Clean(route) == route
	if lacksPath || p.Code == unknownMethod {
		return r.method + " " + route
	}
	return ""
}

// This is how a node describes the parts of a request that it doesn't know.
const (
	unknownField     = "is not a field of this request"
	unknownParameter = "unknown parameter %q"
	unknownPath      = "there is no path %.100q"
	unknownMethod    = "method_not_allowed"
)

// This is how a node says that another node is too old for a request, or may be.
const (
	earlierVersion = "runs an earlier version"
	unknownVersion = "the version of node"
)

// needsUpgrade reports whether err means that the node is too old for a request, or that another one may be. The code
// not_ready doesn't show that, because a node that is starting responds with it too.
func needsUpgrade(err error) bool {
	if p, ok := errors.AsType[*wire.Problem](err); ok && p.Code == wire.CodeNotReady {
		return strings.Contains(p.Detail, earlierVersion) || strings.Contains(p.Detail, unknownVersion)
	}
	return errors.As(err, new(*outdatedError))
}

// hasNewerNodes reports whether err is an [*outdatedError], and some node hasn't returned one yet.
func (b *backoff) hasNewerNodes(err error) bool {
	outdated, ok := errors.AsType[*outdatedError](err)
	if !ok {
		return false
	}
	if b.outdated == nil {
		b.outdated = make(map[*target]bool)
	}
	b.outdated[outdated.node] = true
	return len(b.outdated) < b.targets
}
