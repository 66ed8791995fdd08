package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// handler handles one request. It must not return an error after it has written something, because
// the error is sent as a problem document. If it fails later, it must close the connection by a
// panic with [http.ErrAbortHandler].
//
// Most routes have a typed function instead, which [answers] or [takes] turns into a handler.
type handler func(http.ResponseWriter, *http.Request) error

// call is the request that a typed function works on.
type call struct {
	*http.Request
	server *Server
	// header and status are those of the response.
	header http.Header
	status int
	// name is the meter or the consumer in the path, or "".
	name string
	// actions and subject describe the request's change for GET /audit. They begin as the route's action, and as name.
	actions []string
	subject string
}

// A typed function's result is sent as JSON, unless it has one of these types.
type (
	// noContent gets the status 204.
	noContent struct{}
	// encoded is JSON already.
	encoded []byte
)

// answers returns the handler for a request without a body. It first calls the checks.
func answers[Out any](s *Server, handle func(context.Context, *call) (Out, error), checks ...handler) handler {
	return checked(checks, func(w http.ResponseWriter, r *http.Request) error { return respond(s, w, r, handle) })
}

// takes is like [answers], but also decodes and validates the request's body.
func takes[In, Out any](s *Server, handle func(context.Context, *call, In) (Out, error), checks ...handler) handler {
	return checked(checks, func(w http.ResponseWriter, r *http.Request) error {
		in, err := readJSON(s, w, r, wire.DecodeRequest[In])
		if err != nil {
			return err
		}
		return respond(s, w, r, func(ctx context.Context, c *call) (Out, error) { return handle(ctx, c, in) })
	})
}

// checked returns a handler that only calls h if no check fails.
func checked(checks []handler, h handler) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		for _, check := range checks {
			if err := check(w, r); err != nil {
				return err
			}
		}
		return h(w, r)
	}
}

// noParameters rejects all parameters. Ignoring one such as dry_run could erase events, or move money.
func noParameters(_ http.ResponseWriter, r *http.Request) error {
	_, err := newParams(r)
	return err
}

// needsContentType protects a POST from foreign websites. Without the server's permission, a browser lets a page of
// another origin send a body without a content type, but not with application/json.
func needsContentType(_ http.ResponseWriter, r *http.Request) error {
	if isBlank(r.Header["Content-Type"]) {
		return newProblem(http.StatusUnsupportedMediaType, codeMediaType, "the content type is required: %s", mediaJSON)
	}
	return nil
}

// respond calls handle within the request's timeout, and sends its result. If the outcome of a change is unknown,
// it records that for GET /audit.
func respond[Out any](s *Server, w http.ResponseWriter, r *http.Request, handle func(context.Context, *call) (Out, error)) error {
	var out Out
	if _, isEmpty := any(out).(noContent); !isEmpty {
		if _, err := accept(r.Header, mediaJSON); err != nil {
			return err
		}
	}
	name := r.PathValue("name")
	c := &call{Request: r, server: s, header: w.Header(), status: http.StatusOK, name: name, subject: name}
	if action := s.endpoints[r.Pattern].byMethod[r.Method].action; action != "" {
		c.actions = []string{action}
	}
	err := s.withTimeout(r, func(ctx context.Context) (err error) {
		out, err = handle(ctx, c)
		c.auditIfUnknown(err)
		return err
	})
	if err != nil {
		return err
	}
	return s.writeResult(w, c.status, out)
}

// writeResult sends the result of a typed function.
func (s *Server) writeResult(w http.ResponseWriter, status int, result any) error {
	switch result := result.(type) {
	case noContent:
		w.WriteHeader(http.StatusNoContent)
	case encoded:
		s.write(w, status, jsonType, result)
	default:
		text, err := wire.Encode(result)
		if err != nil {
			return err
		}
		s.write(w, status, jsonType, text)
	}
	return nil
}

// withTimeout calls ask with a context that ends after the request's timeout.
func (s *Server) withTimeout(r *http.Request, ask func(context.Context) error) error {
	timeout, err := s.timeout(r.Header)
	if err != nil {
		return err
	}
	ctx, cancel := startWork(r, timeout)
	defer cancel()
	return asUnavailable(ask(ctx))
}

// readJSON decodes the body of a request that contains no events.
func readJSON[T any](
	s *Server, w http.ResponseWriter, r *http.Request, decode func(*wire.Decoder, []byte) (T, error),
) (doc T, err error) {
	if _, err := contentType(r.Header, mediaJSON); err != nil {
		return doc, err
	}
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return doc, err
	}
	in := s.getRequestBuffer()
	memory := reservation{budget: s.memory}
	defer s.putRequestBuffer(in)
	defer memory.release()
	if err := s.readBody(w, r, in, &memory, maxSettingsBytes); err != nil {
		return doc, err
	}
	if g := grantOf(r.Context()); g != nil && g.Denied() {
		return doc, expiryError(s.log, g) // a body may take an hour to arrive
	}
	return decode(&in.decoder, in.body)
}

// startWork returns the context for the work on a request that was received in full. This context
// doesn't end with the request's own context, which ends as soon as the client closes its sending
// side: some clients, such as nc -N, do that and then wait for the response. The server detects
// that a client has disconnected when it writes the response or needs the connection.
func startWork(r *http.Request, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), timeout)
	conns.PeerOf(r).Start(r.Context(), cancel)
	return ctx, cancel
}
