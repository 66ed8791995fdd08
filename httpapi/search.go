package httpapi

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
	"github.com/oncelog/oncelog/internal/patience"
)

// errPartial ends a search that has found some events, but takes too long to find the others.
var errPartial = errors.New("the search was ended early")

// records returns the Log's events. While the Log searches for the next event, records calls attend
// every second. early means that the response can begin before an event is found, because its
// header is known.
func (a *eventsAnswer) records(request context.Context, q oncelog.Query, early bool) iter.Seq2[oncelog.Record, error] {
	return func(yield func(oncelog.Record, error) bool) {
		ctx, cancel := context.WithCancelCause(context.WithoutCancel(request))
		defer cancel(nil)
		a.out.peer.Start(request, func() { cancel(nil) })

		// turn has an element while yield, attend or a probe runs. It guards a and the variables below.
		turn := make(chan struct{}, 1)
		take, pass := func() { turn <- struct{}{} }, func() { <-turn }
		found := false
		ended := false
		deadline := time.Now().Add(a.timeout)
		take()
		var next *time.Timer
		next = time.AfterFunc(min(conns.AttendInterval, a.timeout), func() {
			take()
			defer pass()
			if ended {
				return
			}
			left := time.Until(deadline)
			if left <= 0 && a.isOutOfTime(&q, early, found) {
				cancel(context.DeadlineExceeded)
				return
			}
			if err := a.attend(early, found); err != nil {
				cancel(err)
				return
			}
			if left <= 0 {
				left = max(a.timeout, conns.AttendInterval/10) // the client expects a sign of life that often
			}
			next.Reset(min(conns.AttendInterval, left))
		})
		pass()
		defer func() {
			take()
			defer pass()
			ended = true
			next.Stop()
		}()
		defer conns.ProbeWhenClosed(request, func() (gone bool) {
			take()
			defer pass()
			gone = a.isGone()
			if gone {
				cancel(nil)
			}
			return gone
		})()
		for record, err := range a.server.log.Events(patience.With(ctx, a.timeout), q, oncelog.Stale) {
			if err != nil {
				err = a.explain(ctx, err)
			}
			more := func() bool {
				take()
				defer pass()
				found = true
				return yield(record, err)
			}()
			if !more {
				return
			}
		}
	}
}

// isOutOfTime reports whether a search ends now that its deadline has passed. Matches of a filter may
// be rare, so it doesn't fail: a page ends with what it has, and any other response begins.
func (a *eventsAnswer) isOutOfTime(q *oncelog.Query, early, found bool) bool {
	if q.IsFiltered() {
		return !early
	}
	// The first event of a time range may be far away too. But such a page can't end early, because clients
	// take a short page without a filter for the last one.
	if hasRange := !q.Since.IsZero() || !q.Until.IsZero(); hasRange && early {
		return false
	}
	return !a.out.started && !found
}

// explain returns the reason why a search has failed.
func (a *eventsAnswer) explain(ctx context.Context, err error) error {
	if _, late := reachedBy(err); late {
		return err
	}
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, errPartial):
		return cause
	case errors.Is(cause, context.DeadlineExceeded) && !errors.Is(err, oncelog.ErrUnavailable):
		return tooLongSearch(a.timeout)
	}
	return asUnavailable(err)
}

// attend handles a search that takes long: it starts the response if possible, and gives a sign of life.
// It returns an error if the search must end.
func (a *eventsAnswer) attend(early, found bool) error {
	if a.partial && !early && found {
		return errPartial
	}
	isConnected := true
	switch {
	case a.out.started && a.spaces:
		isConnected = a.trySpace()
	case !a.out.started && early:
		isConnected = a.out.tryFlush()
	}
	if !isConnected {
		return context.Canceled
	}
	return nil
}

// isGone probes a client that has closed at least its sending side.
func (a *eventsAnswer) isGone() bool {
	if a.out.started {
		return !a.trySpace()
	}
	return !a.out.closes && a.out.peer.IsGone() // HTTP/1.0 has no interim responses
}

// trySpace sends white space between two events. It returns false if the client has disconnected or stalled.
func (a *eventsAnswer) trySpace() bool {
	a.out.buf = append(a.out.buf, ' ')
	return a.out.tryFlush()
}
