package httpapi

import (
	"context"
	"net/http"

	"github.com/oncelog/oncelog/httpapi/wire"
)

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

// requireContentType protects a POST from foreign websites. Without the server's permission, a browser lets a page of
// another origin send a body without a content type, but not with application/json.
func requireContentType(r *http.Request) error {
	if isBlank(r.Header["Content-Type"]) {
		return newProblem(http.StatusUnsupportedMediaType, codeMediaType, "the content type is required: %s", mediaJSON)
	}
	return nil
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

// optional makes a decoder for [readJSON] accept a request without a body.
func optional[T any](decode func(*wire.Decoder, []byte) (T, error)) func(*wire.Decoder, []byte) (T, error) {
	return func(d *wire.Decoder, text []byte) (none T, err error) {
		if len(text) == 0 {
			return none, nil
		}
		return decode(d, text)
	}
}

// answerWith calls ask within the request's timeout, and sends the result as JSON.
func answerWith[T any](
	s *Server, w http.ResponseWriter, r *http.Request,
	ask func(context.Context) (T, error), encode func([]byte, T) ([]byte, error),
) error {
	if _, err := accept(r.Header, mediaJSON); err != nil {
		return err
	}
	var got T
	err := s.withTimeout(r, func(ctx context.Context) (err error) {
		got, err = ask(ctx)
		return err
	})
	if err != nil {
		return err
	}
	return answer(s, w, http.StatusOK, got, encode)
}

// answer sends got as JSON.
func answer[T any](s *Server, w http.ResponseWriter, status int, got T, encode func([]byte, T) ([]byte, error)) error {
	text, err := encode(nil, got)
	if err != nil {
		return err
	}
	s.write(w, status, jsonType, text)
	return nil
}
