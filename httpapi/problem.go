package httpapi

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"strconv"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/rejection"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// The codes of HTTP errors. [wire.ProblemOf] returns the others.
const (
	codeBadRequest wire.Code = "bad_request"
	codeMethod     wire.Code = "method_not_allowed"
	codeAccept     wire.Code = "not_acceptable"
	codeStalled    wire.Code = "request_timeout"
	codeMediaType  wire.Code = "unsupported_media_type"
	codeEncoding   wire.Code = "unsupported_encoding"

	codeTooManyStreams wire.Code = "too_many_streams"
	codeTooManyReaders wire.Code = "too_many_followers"
)

// retryAfter returns the Retry-After header in whole seconds: the time that the log asks for, or
// one second, which is enough to elect a new leader.
func retryAfter(err error) string {
	seconds := 1.0
	if full := (*oncelog.QueueFullError)(nil); errors.As(err, &full) {
		seconds = max(math.Ceil(full.RetryAfter.Seconds()), 1)
	}
	return strconv.FormatFloat(seconds, 'f', 0, 64)
}

// newProblem returns an error that this package detects itself.
func newProblem(status int, code wire.Code, format string, args ...any) *wire.Problem {
	return &wire.Problem{Status: status, Code: code, Detail: fmt.Sprintf(format, args...)}
}

// notNow is newProblem for a request that may succeed later.
func notNow(status int, code wire.Code, format string, args ...any) *wire.Problem {
	p := newProblem(status, code, format, args...)
	p.Outcome = wire.OutcomeNotApplied
	p.Retryable = true
	return p
}

func badRequest(format string, args ...any) error {
	return newProblem(http.StatusBadRequest, codeBadRequest, format, args...)
}

var (
	errMethod = newProblem(http.StatusMethodNotAllowed, codeMethod,
		"this path does not support the method; see Allow")
	errStopping = fmt.Errorf("the node is shutting down: %w", oncelog.ErrClosed)
	errStalled  = newProblem(http.StatusRequestTimeout, codeStalled, "the body did not arrive in time")
)

// methodError returns the error for a request whose path doesn't support its method.
func methodError(r *http.Request) error {
	if r.URL.Path == "/events" && (r.Method == http.MethodPost || r.Method == http.MethodPut) {
		return newProblem(http.StatusMethodNotAllowed, codeMethod,
			"/events only lists events; send one event to POST /publish, or several to POST /publish/batch")
	}
	return errMethod
}

// fail sends an error as a problem document. The caller must not have sent anything before.
func (s *Server) fail(w http.ResponseWriter, r *http.Request, err error) {
	p := s.report(r, err)
	s.prepareFailure(w, r, &p, err)
	s.write(w, p.Status, problemType, wire.AppendProblem(nil, &p))
}

// prepareFailure sets the headers for an error, whose problem is p, and audits a denial.
func (s *Server) prepareFailure(w http.ResponseWriter, r *http.Request, p *wire.Problem, err error) {
	h := w.Header()
	if p.Status == http.StatusTooManyRequests || p.Status == http.StatusServiceUnavailable {
		h["Retry-After"] = []string{retryAfter(err)}
	}
	if c := challenge(r, p); c != "" {
		h["Www-Authenticate"] = []string{c}
	}
	if p.Status == http.StatusUnauthorized || p.Status == http.StatusForbidden {
		s.denials.add(s.cfg.Audit, r, p.Code)
	}
}

// report returns the problem document for an error. The response doesn't contain the text of an
// internal error, so it is logged with an id that the client gets. The errors of canceled requests
// are not logged.
func (s *Server) report(r *http.Request, err error) wire.Problem {
	p := wire.ProblemOf(err)
	if p.Code != wire.CodeInternal || errors.Is(err, context.Canceled) {
		return p
	}
	p.Instance = rand.Text()[:8]
	p.Detail = "this node failed; its output has the reason, with instance=" + p.Instance
	s.cfg.Logger.LogAttrs(r.Context(), slog.LevelWarn, "a request failed", slog.String("instance", p.Instance),
		slog.String("method", r.Method), slog.String("path", r.URL.Path), slog.Any("error", err))
	return p
}

// asUnknown returns an ErrOutcomeUnknown if a publication has exceeded its deadline, and any other
// error unchanged.
func asUnknown(err error) error { return deadlineAs(err, oncelog.ErrOutcomeUnknown) }

// asUnavailable returns an ErrUnavailable if a read has exceeded its deadline, and any other error
// unchanged.
func asUnavailable(err error) error { return deadlineAs(err, oncelog.ErrUnavailable) }

func deadlineAs(err, meaning error) error {
	if errors.Is(err, context.DeadlineExceeded) && wire.ProblemOf(err).Code == wire.CodeInternal {
		return fmt.Errorf("%w: %w", meaning, err)
	}
	return err
}

// singleEventError removes the index of the event from the pointers of a validation error, because
// the request contains no array.
func singleEventError(err error) error {
	if early, ok := errors.AsType[*oncelog.MeterNotReadyError](err); ok {
		return &oncelog.MeterNotReadyError{Fields: wire.ErrorsByEvent(early.Fields)[0]}
	}
	var invalid *oncelog.ValidationError
	if !errors.As(err, &invalid) {
		return err
	}
	return withFieldErrors(err, wire.ErrorsByEvent(invalid.Fields)[0])
}

// withFieldErrors returns an error of the same kind and topic as err, with other field errors.
func withFieldErrors(err error, fieldErrors []oncelog.FieldError) error {
	if wire.ProblemOf(err).Code == codeForbidden {
		return rejection.Like(forbiddenTopics(fieldErrors), err)
	}
	other := &oncelog.ValidationError{Fields: fieldErrors}
	if invalid, ok := errors.AsType[*oncelog.ValidationError](err); ok {
		other.What = invalid.What
		other.Check = invalid.Check
	}
	return rejection.Like(other, err)
}
