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
	"github.com/oncelog/oncelog/httpapi/access"
)

// handler handles one request. It must not return an error after it has written something, because
// the error is sent as a problem document. If it fails later, it must close the connection by a
// panic with [http.ErrAbortHandler].
type handler func(http.ResponseWriter, *http.Request) error

// route is what the server does for one path.
type route struct {
	// path is the path as in docs/api.md, and a pattern for [http.ServeMux].
	path string
	// needs is what the sender of a request needs.
	needs need
	// handlers has the handler for each method. OPTIONS has none.
	handlers map[string]handler
}

// need is what the sender of a request needs for a path.
type need struct {
	// right is "" if the sender needs no token.
	right access.Right
	// exceptions replace right for some methods.
	exceptions rights
	// allTopics is set if the response reveals all topics.
	allTopics bool
	// always is set if the need applies even while requests without a token are accepted.
	always bool
	// signature is set if a signature in the request identifies its sender. guard doesn't apply
	// then.
	signature bool
	// protocol is set if the sender is a log shipper. It then has more ways to send a token, and gets
	// errors in its own format.
	protocol protocol
}

// rights lists the rights for each method. Any one of them is enough.
type rights map[string][]access.Right

// except returns n with other rights for some methods.
func (n need) except(exceptions rights) need {
	n.exceptions = exceptions
	return n
}

// rightsFor returns the rights of which a request needs one.
func (n need) rightsFor(method string) []access.Right {
	if method == http.MethodHead {
		method = http.MethodGet
	}
	if others, ok := n.exceptions[method]; ok {
		return others
	}
	return []access.Right{n.right}
}

// newRoutes returns all routes. Paths for anybody reveal nothing about events. For the paths that
// need access.Publish or access.Read, grantedLog and Server.scan limit what a token can reach, and
// for those that need access.Consume, Server.ofConsumer does.
func (s *Server) newRoutes() []route {
	type methods = map[string]handler
	var (
		anybody = need{}
		publish = need{right: access.Publish}
		read    = need{right: access.Read}
		readAll = need{right: access.Read, allTopics: true}
		consume = need{right: access.Consume}
		admin   = need{right: access.Admin}
		tokens  = need{right: access.Admin, always: true}
	)
	routes := []route{
		{"/", anybody, methods{"GET": s.home}},
		{"/ui/{file}", anybody, methods{"GET": s.uiFile}},
		{"/openapi.json", anybody, methods{"GET": s.openAPI}},
		{"/livez", anybody, methods{"GET": s.livez}},
		{"/healthz", anybody, methods{"GET": s.livez}}, // the older name, as in Kubernetes
		{"/readyz", anybody, methods{"GET": s.readyz}},
		{"/session", anybody, methods{"GET": s.showSession, "POST": s.createSession, "DELETE": s.deleteSession}},
		{inboxPath, need{signature: true}, methods{"POST": s.webhook}},
		{"/publish", publish, methods{"POST": s.publish}},
		{"/publish/batch", publish, methods{"POST": s.publishBatch}},
		{refundsPath, publish, methods{"POST": s.refund}},
		{refundsPath + "/batch", publish, methods{"POST": s.refundBatch}},
		{"/events", read, methods{"GET": s.events}},
		{"/events/{id}", read, methods{"GET": s.event}},
		{"/aggregate", read, methods{"GET": s.timed(s.aggregate)}},
		{"/topics", read, methods{"GET": s.topics}},
		{"/stats", readAll, methods{"GET": s.stats}},
		{"/cluster", readAll, methods{"GET": s.cluster}},
		{"/metrics", readAll, methods{"GET": s.metrics}},
		{"/cluster/transfer-leadership", admin, methods{"POST": s.transferLeadership}},
		{"/cluster/leave", admin, methods{"POST": s.leave}},
		{"/cluster/unfence", admin, methods{"POST": s.unfence}},
		{"/cluster/dismiss", admin, methods{"POST": s.dismiss}},
		{"/audit", admin, methods{"GET": s.listChanges}},
		{"/backup", admin, methods{"GET": s.backup}},
		// Even a longer rule needs admin, because a check that it's longer would race with other changes.
		{"/retention", admin.except(rights{"GET": {access.Define}}), methods{
			"GET": s.retention, "PUT": s.setRetention, "DELETE": s.removeRetention,
		}},
		{"/retention/cutoff", admin.except(rights{"GET": {access.Define}}), methods{"GET": s.retentionCutoff}},
		{"/retention/future", admin.except(rights{"GET": {access.Define}}), methods{"GET": s.futureDates}},
		{"/retention/keys", publish, methods{"GET": s.keepKeys}},
		{"/schemas", admin.except(rights{"GET": {access.Define}, "PUT": {access.Define}}), methods{
			"GET": s.schemas, "PUT": s.setSchema, "DELETE": s.removeSchema,
		}},
		{"/erasures", admin, methods{"GET": s.erasures, "POST": s.erase}},
		{"/erasures/position", admin, methods{"GET": s.erasedPosition}},
		{"/tokens", tokens, methods{"GET": s.listTokens, "POST": s.createToken}},
		{"/tokens/{id}", tokens, methods{"DELETE": s.revokeToken}},
		{"/test/clock", admin, methods{"GET": s.showClock, "POST": s.advanceClock}},
		{"/test/lose-next-reply", admin, methods{"POST": s.loseNextReply}},
	}
	routes = append(routes, s.shipperRoutes()...)
	if s.cfg.Consumers != nil {
		routes = append(routes, []route{
			{"/consumers", consume.except(rights{"GET": {access.Consume, access.Read}}), methods{"GET": s.consumers}},
			{"/consumers/{name}", consume.except(rights{"PUT": {access.Consume, access.Define}}), methods{
				"GET": s.ofConsumer(s.consumer), "PUT": s.putConsumer, "DELETE": s.ofConsumer(s.removeConsumer),
			}},
			{"/consumers/{name}/claim", consume, methods{"POST": s.ofConsumer(s.claim)}},
			{"/consumers/{name}/ack", consume, methods{"POST": s.ofConsumer(s.ack)}},
			{"/consumers/{name}/seek", consume, methods{"POST": s.ofConsumer(s.seekConsumer)}},
			{"/consumers/{name}/pause", consume, methods{"POST": s.ofConsumer(s.setPaused(true, "consumer paused"))}},
			{"/consumers/{name}/resume", consume, methods{"POST": s.ofConsumer(s.setPaused(false, "consumer resumed"))}},
			{"/consumers/{name}/dead", consume, methods{"GET": s.ofConsumer(s.deadLetters)}},
			{"/consumers/{name}/dead/retry", consume, methods{"POST": s.ofConsumer(s.retryDeadLetters)}},
			{"/consumers/{name}/dead/{id}", consume, methods{"DELETE": s.ofConsumer(s.removeDeadLetter)}},
		}...)
	}
	if s.cfg.OnBackupReport != nil {
		routes = append(routes, route{"/backup/reports", admin, methods{"POST": s.reportBackup}})
	}
	if s.cfg.OnExportReport != nil { // an export's token can only read, and often only some topics
		routes = append(routes, route{"/export/reports", read, methods{"POST": s.reportExport}})
	}
	routes = slices.Concat(routes, s.meterRoutes(), s.holdRoutes())
	for _, rt := range routes {
		if get := rt.handlers["GET"]; get != nil {
			rt.handlers["HEAD"] = get
		}
	}
	return routes
}

// allow returns the methods of a route, for the header Allow.
func (rt *route) allow() string {
	methods := []string{"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"}
	isMissing := func(m string) bool { return m != "OPTIONS" && rt.handlers[m] == nil }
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

// serveRoute handles a request. rt is nil if the path has no route.
func (s *Server) serveRoute(plain http.ResponseWriter, r *http.Request, rt *route) {
	w := &statusWriter{ResponseWriter: plain, peer: peerOf(r), draining: &s.draining, status: http.StatusOK}
	defer func() { s.count(rt, w.status) }()
	peerOf(r).recognize(r)
	setSecurityHeaders(w.Header())
	if r.ContentLength != 0 {
		// net/http reads the rest of a body before it reuses the connection, even if no handler
		// reads any of it. So the deadline must be set first.
		extendRead(http.NewResponseController(w), s.cfg.StallTimeout)
	}
	r, err := s.authorize(r, rt)
	if err == nil {
		err = s.dispatch(w, r, rt)
	}
	if err != nil {
		if isPublication(r, rt) {
			s.noteFailure(r, err)
		}
		if !errors.Is(err, errStalled) {
			s.drain(w, r)
		}
		switch {
		case rt != nil && rt.needs.protocol != 0:
			s.failShipper(w, r, rt.needs.protocol, err)
		case isStrayShipment(r):
			s.failStrayShipment(w, r, err)
		default:
			s.fail(w, r, err)
		}
	}
	peerOf(r).endAnswer(w)
}

// dispatch calls the handler of a route, which is nil if the path has none.
func (s *Server) dispatch(w http.ResponseWriter, r *http.Request, rt *route) error {
	if rt == nil {
		return fmt.Errorf("%w: there is no path %.100q; %s", oncelog.ErrNotFound, r.URL.Path, pathHint(r.URL.Path))
	}
	h, isRead := rt.handlers[r.Method], r.Method == http.MethodGet || r.Method == http.MethodHead
	if h == nil {
		w.Header()["Allow"] = []string{rt.allow()}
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
	if isRead {
		return readWhileGranted(w, r, h)
	}
	return h(w, r)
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
