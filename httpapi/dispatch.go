package httpapi

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
)

// endpoint has the routes of one path.
type endpoint struct {
	// path is the path as in docs/api.md, and a pattern for [http.ServeMux].
	path     string
	byMethod map[string]*route
	// needs is that of the path's first route. It applies to OPTIONS, and to the methods that the path lacks.
	needs need
}

// endpointsOf groups routes by their paths.
func endpointsOf(sections []section) map[string]*endpoint {
	all := make(map[string]*endpoint)
	for _, section := range sections {
		for _, rt := range section.routes {
			methods, path, _ := strings.Cut(rt.pattern, " ")
			if all[path] == nil {
				all[path] = &endpoint{path: path, byMethod: make(map[string]*route), needs: rt.needs}
			}
			for method := range strings.SplitSeq(strings.Replace(methods, "GET", "GET,HEAD", 1), ",") {
				all[path].byMethod[method] = &rt
			}
		}
	}
	return all
}

// needsFor returns what the sender of a request with a method needs.
func (e *endpoint) needsFor(method string) need {
	if rt := e.byMethod[method]; rt != nil {
		return rt.needs
	}
	return e.needs
}

// allow returns the methods of a path, for the header Allow.
func (e *endpoint) allow() string {
	methods := []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"}
	isMissing := func(m string) bool { return m != "OPTIONS" && e.byMethod[m] == nil }
	return strings.Join(slices.DeleteFunc(methods, isMissing), ", ")
}

// serveHTTP finds the route for a request.
func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	s.markSlow(w)
	// Without RawPath, an escaped slash separates segments like any other.
	r.URL.Path = pathOf(r.URL)
	r.URL.RawPath = ""
	if r.URL.Path == "*" || path.Clean(r.URL.Path) != r.URL.Path {
		s.serveRoute(w, r, nil) // a ServeMux would redirect the client, or answer without a reason
		return
	}
	s.mux.ServeHTTP(w, r)
}

// serveRoute handles a request. e is nil if the path has no route.
func (s *Server) serveRoute(plain http.ResponseWriter, r *http.Request, e *endpoint) {
	w := &statusWriter{ResponseWriter: plain, peer: conns.PeerOf(r), draining: &s.draining, status: http.StatusOK}
	defer func() { s.count(e, w.status) }()
	conns.PeerOf(r).Recognize(r)
	setSecurityHeaders(w.Header())
	if r.ContentLength != 0 {
		// net/http reads the rest of a body before it reuses the connection, even if no handler
		// reads any of it. So the deadline must be set first.
		extendRead(http.NewResponseController(w), s.cfg.StallTimeout)
	}
	r, err := s.authorize(r, e)
	if err == nil {
		err = s.dispatch(w, r, e)
	}
	if err != nil {
		if isPublication(r, e) {
			s.noteFailure(r, err)
		}
		if !errors.Is(err, errStalled) {
			s.drain(w, r)
		}
		switch {
		case e != nil && e.needs.protocol != 0:
			s.failShipper(w, r, e.needs.protocol, err)
		case isStrayShipment(r):
			s.failStrayShipment(w, r, err)
		default:
			s.fail(w, r, err)
		}
	}
	conns.PeerOf(r).EndResponse(w)
}

// dispatch calls the handler of a request's route. e is nil if the path has no route.
func (s *Server) dispatch(w http.ResponseWriter, r *http.Request, e *endpoint) error {
	if e == nil {
		return fmt.Errorf("%w: there is no path %.100q; %s", oncelog.ErrNotFound, r.URL.Path, pathHint(r.URL.Path))
	}
	rt, isRead := e.byMethod[r.Method], r.Method == http.MethodGet || r.Method == http.MethodHead
	if rt == nil {
		w.Header()["Allow"] = []string{e.allow()}
		if r.Method != http.MethodOptions {
			return methodError(r)
		}
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	if isRead || r.Method == http.MethodDelete {
		if err := s.rejectBody(w, r); err != nil {
			return err
		}
	}
	if err := s.checkScope(r, rt.topics); err != nil {
		return err
	}
	if isRead {
		return readWhileGranted(w, r, rt.handle)
	}
	return rt.handle(w, r)
}

// rejectBody returns an error if a read has a body of more than progressBytes. It drops a shorter
// body, whose read deadline would otherwise end a long response.
func (s *Server) rejectBody(w http.ResponseWriter, r *http.Request) error {
	if r.ContentLength == 0 {
		return nil
	}
	n, err := io.CopyN(io.Discard, r.Body, progressBytes)
	switch {
	case n == progressBytes:
		return badRequest("a %s request must not have a body", r.Method)
	case !errors.Is(err, io.EOF):
		return bodyError(err)
	}
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	return nil
}

// pathOf returns the path that a request is for, without doubled slashes and without a trailing
// slash. Clients send such paths if the node's address ends with a slash. Some readers append the
// link to the next page directly to that address, without the path. Only such links have the
// parameters after and before at the path "/".
func pathOf(u *url.URL) string {
	path := u.Path
	for strings.Contains(path, "//") {
		path = strings.ReplaceAll(path, "//", "/")
	}
	if len(path) > 1 {
		return strings.TrimSuffix(path, "/")
	}
	if q := u.Query(); q.Has("after") || q.Has("before") {
		return "/events"
	}
	return path
}

// extendRead gives the client another d to send more. It ignores errors, because the response
// writers of handler tests have no deadlines.
func extendRead(rc *http.ResponseController, d time.Duration) {
	_ = rc.SetReadDeadline(time.Now().Add(d))
}

// extendWrite gives the client another d to receive more.
func extendWrite(rc *http.ResponseController, d time.Duration) {
	_ = rc.SetWriteDeadline(time.Now().Add(d))
}
