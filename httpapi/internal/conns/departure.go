package conns

import (
	"context"
	"io"
	"net/http"
	"sync"
	"time"
)

// A request's context ends when the client closes its sending side. The client may have left then, or
// may still wait for the response, as nc -N does. TCP only tells the two apart after the server has sent
// something: the first write to a client that has left makes it reset the connection, and a later one
// fails. This file has these probes, which end a query that nobody waits for.

// AttendInterval is how long a client waits for a sign of life during a long search.
const AttendInterval = time.Second

// firstProbe is the time from the end of a request's context to the first probe. Most responses are sent
// by then. Each later wait is twice as long, up to AttendInterval.
const firstProbe = 10 * time.Millisecond

// ProbeWhenClosed calls probe again and again once the request's context has ended, until it returns true.
// After stop has returned, no probe is in progress or follows. Calling stop again is harmless.
func ProbeWhenClosed(request context.Context, probe func() (isOver bool)) (stop func()) {
	stopped, ended := make(chan struct{}), make(chan struct{})
	prevent := context.AfterFunc(request, func() {
		defer close(ended)
		for wait := firstProbe; ; wait = min(2*wait, AttendInterval) {
			select {
			case <-stopped:
				return
			case <-time.After(wait):
			}
			if probe() {
				return
			}
		}
	})
	return sync.OnceFunc(func() {
		close(stopped)
		if !prevent() {
			<-ended
		}
	})
}

// UntilClientLeaves returns a context that also ends when the client of a request has disconnected. The
// response must not have begun, and the caller must call stop before it begins.
func UntilClientLeaves(ctx context.Context, r *http.Request) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var closed time.Time
	return ctx, ProbeWhenClosed(r.Context(), func() (gone bool) {
		if p := PeerOf(r); p != nil && r.ProtoAtLeast(1, 1) {
			gone = p.IsGone()
		} else {
			// Probing needs access to the connection, and HTTP/1.1. Otherwise, assume that the client has
			// left after about half a second.
			if closed.IsZero() {
				closed = time.Now()
			}
			gone = time.Since(closed) > AttendInterval/2
		}
		if gone {
			cancel()
		}
		return gone
	})
}

// IsGone probes a client with an interim response, which the client ignores (RFC 9110, section 15.2.1).
// The server must not have sent anything else in response to the request.
func (p *Peer) IsGone() bool {
	if p == nil {
		return false
	}
	_ = p.conn.SetWriteDeadline(time.Now().Add(AttendInterval))
	_, err := io.WriteString(p.conn, "HTTP/1.1 100 Continue\r\n\r\n")
	return err != nil
}
