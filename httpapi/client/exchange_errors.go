package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// errSilent means that a node has neither received nor sent data for too long. It may be paused or
// unreachable.
var errSilent = errors.New("the node is silent")

// transportError means that a request got no response, or one that can't be decoded.
type transportError struct {
	cause error
	// sent reports whether the request may have reached the node.
	sent bool
	// complete is set if the response arrived in full. A retry can't help then.
	complete bool
	// hopeless is set if the client probably has the wrong authority for all nodes. Waiting doesn't
	// fix that.
	hopeless bool
	// proxied is set if a proxy of the environment may not have connected to the node.
	proxied bool
}

func (e *transportError) Error() string { return e.cause.Error() }
func (e *transportError) Unwrap() error { return e.cause }

// errPlainHTTP means that the client used HTTPS, but the node speaks HTTP.
var errPlainHTTP = errors.New("this port speaks HTTP: use http://")

// isProxied reports whether err may come from a proxy of the environment instead of a node.
func isProxied(err error) bool {
	answer, responded := errors.AsType[*answerError](err)
	lost, failed := errors.AsType[*transportError](err)
	return responded && answer.proxied || failed && lost.proxied
}

// isUntrusted reports whether err means that a node has no certificate, or one that the client
// doesn't trust.
func isUntrusted(err error) bool {
	return errors.As(err, new(*tls.CertificateVerificationError)) || errors.Is(err, errPlainHTTP)
}

// isHopeless reports whether waiting can't fix err.
func isHopeless(err error) bool {
	lost, ok := errors.AsType[*transportError](err)
	return ok && lost.hopeless
}

// answerError is a problem, and how long the node asks the client to wait before a retry.
type answerError struct {
	*wire.Problem
	retryAfter time.Duration
	// proxied is set if a proxy of the environment may have responded in place of the node.
	proxied bool
}

func (e *answerError) Unwrap() error { return e.Problem }

// problemOf returns the error in a response, which may have come through a proxy of the
// environment.
func problemOf(res *http.Response, proxy string) error {
	const most = 1 << 20
	text, err := io.ReadAll(io.LimitReader(res.Body, most))
	if err != nil {
		return &transportError{cause: err, sent: true}
	}
	p, err := wire.DecodeProblem(text)
	if err != nil && isCutOff(res.Header, text) {
		return &transportError{cause: errCutOff, sent: true}
	}
	elsewhere := err != nil || p.Status != res.StatusCode
	if elsewhere {
		// The response isn't from a node but from something in between, such as a proxy.
		p = &wire.Problem{Status: res.StatusCode, Detail: "unexpected answer: " + res.Status}
		if res.StatusCode >= http.StatusInternalServerError {
			p.Outcome = wire.OutcomeUnknown
		}
		if proxy != "" {
			p.Detail += ", through the proxy " + proxy
		}
	}
	return &answerError{Problem: p, retryAfter: RetryAfter(res.Header), proxied: elsewhere && proxy != ""}
}

// rejection returns the error for a node's response. If the node requires a token that the client has
// but doesn't send there, the error explains that.
func (t *target) rejection(answer error) error {
	problem, ok := errors.AsType[*wire.Problem](answer)
	if !t.withheld || !ok || problem.Status != http.StatusUnauthorized {
		return answer
	}
	return fmt.Errorf("%w; the client has a token, and did not send it to %s, "+
		"because others could read it on its way: use https://", answer, t.base)
}

// RetryAfter returns the delay in the header Retry-After of a response, or 0. If the header
// contains a time, the delay counts from the header Date. The result is at most [oncelog.MaxRetryPause].
func RetryAfter(h http.Header) time.Duration {
	value := h.Get("Retry-After")
	// For a number that is out of range, ParseInt returns the nearest one.
	if seconds, err := strconv.ParseInt(value, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		return min(time.Duration(max(seconds, 0))*time.Second, oncelog.MaxRetryPause)
	}
	at, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	now, err := http.ParseTime(h.Get("Date"))
	if err != nil {
		now = time.Now()
	}
	return min(max(at.Sub(now), 0), oncelog.MaxRetryPause)
}
