package client

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// mayHaveStored reports whether an attempt that failed with err may have stored its events, or had
// another effect.
func mayHaveStored(err error) bool {
	if lost, ok := errors.AsType[*transportError](err); ok && lost.sent {
		return true
	}
	problem, ok := errors.AsType[*wire.Problem](err)
	return ok && problem.Outcome == wire.OutcomeUnknown
}

// Retryable reports whether the same call may succeed if you repeat it, because no node responded
// in time, or none could serve the request at that moment.
//
// Publishing an event again is always safe. You can also repeat a call that sets or removes
// something, but if the first removal succeeded, the next one returns an [oncelog.ErrNotFound]. If
// any other call has an unknown outcome, Retryable returns false: check first whether the call had
// its effect. Retryable also returns false if the context was canceled.
func Retryable(err error) bool {
	if unknown, ok := errors.AsType[*unknownError](err); ok && unknown.operation != nil {
		return !unknown.unsafe && Retryable(unknown.operation)
	}
	if errors.Is(err, context.Canceled) || isHopeless(err) || isDialerClosed(err) {
		return false
	}
	return retryable(err) || slices.ContainsFunc(temporary, func(kind error) bool { return errors.Is(err, kind) })
}

// temporary has the errors of calls that may succeed if they are repeated. A node that runs within
// the program returns them too.
var temporary = []error{
	oncelog.ErrOutcomeUnknown, oncelog.ErrNotApplied, oncelog.ErrUnavailable, oncelog.ErrQueueFull, oncelog.ErrDiskFull,
	context.DeadlineExceeded,
}

// publishError returns the error of a publication whose last attempt failed with last. maybeStored
// reports whether any attempt may have stored the events.
func publishError(last error, maybeStored bool) error {
	switch {
	case maybeStored:
		return &unknownError{last: last}
	case errors.As(last, new(*transportError)):
		return &noAnswerError{last, oncelog.ErrNotApplied}
	}
	return last
}

// requestError returns the error of any other request whose last attempt failed with last.
func requestError(last error) error {
	// Callers should get the same error whether the node is still stopping or has already stopped.
	if errors.As(last, new(*transportError)) || errors.Is(last, oncelog.ErrClosed) {
		return &noAnswerError{last, oncelog.ErrUnavailable}
	}
	return last
}

// endedError means that a call has ended with its context. It matches the context's error and its
// cause, and has the text of the cause.
type endedError struct{ err, cause error }

// ended returns the error for a context that has ended.
func ended(ctx context.Context) error {
	cause := context.Cause(ctx)
	if earlier, ok := cause.(*endedError); ok { //nolint:errorlint // It is the cause of this context, not of another.
		return earlier
	}
	return &endedError{ctx.Err(), cause}
}

func (e *endedError) Error() string   { return e.cause.Error() }
func (e *endedError) Unwrap() []error { return []error{e.err, e.cause} }

// unknownError means that a request may have had an effect. It matches [oncelog.ErrOutcomeUnknown]
// and, if the call ended with its context, the context's error. For a publication, it matches
// nothing else: if the last attempt failed with an [oncelog.ErrNotApplied], for example, an earlier
// attempt may still have stored the events.
type unknownError struct {
	last error
	// operation is nil for a publication. For any other call, it is the error of the last attempt,
	// which unknownError then matches.
	operation error
	// unsafe is set if repeating the operation could have another effect.
	unsafe bool
}

func (e *unknownError) Error() string {
	const prefix = "outcome unknown: "
	// "Not applied" is only true of the last attempt, and would suggest that nothing is stored.
	text := strings.ReplaceAll(e.last.Error(), "not applied: ", "the last attempt failed: ")
	return prefix + strings.TrimPrefix(text, prefix)
}

func (e *unknownError) Unwrap() []error {
	matching := []error{oncelog.ErrOutcomeUnknown}
	if end, ok := errors.AsType[*endedError](e.last); ok {
		matching = append(matching, end)
	}
	if e.operation != nil {
		matching = append(matching, e.operation)
	}
	return matching
}

// noAnswerError means that no node served a request. It matches oncelog.ErrUnavailable or ErrNotApplied,
// but doesn't have its text, which claims that there is no quorum. The client doesn't know that.
type noAnswerError struct{ cause, meaning error }

func (e *noAnswerError) Error() string {
	if errors.Is(e.meaning, oncelog.ErrNotApplied) {
		return "not applied: " + e.cause.Error()
	}
	return "unavailable: " + e.cause.Error()
}

func (e *noAnswerError) Unwrap() error        { return e.cause }
func (e *noAnswerError) Is(target error) bool { return target == e.meaning }

// isUnknownHost reports whether err means that a target's host does not exist.
func isUnknownHost(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.IsNotFound
}

// NotListeningError means that every node refused the connection. Either none is running, or the
// addresses are wrong.
type NotListeningError struct {
	// Targets are the base URLs of the nodes.
	Targets []string
	cause   error
}

// Error names the targets.
func (e *NotListeningError) Error() string {
	return "no node listens at " + strings.Join(e.Targets, ", ")
}

// Unwrap returns the error of the last attempt.
func (e *NotListeningError) Unwrap() error { return e.cause }

func (c *Client) notListening(cause error) error {
	if isUntrusted(cause) || isUnknownHost(cause) || isProxied(cause) {
		return cause
	}
	e := &NotListeningError{cause: cause}
	for _, t := range c.rotation.nodes {
		e.Targets = append(e.Targets, t.base)
	}
	return e
}
