package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/sleep"
)

// Aggregate returns exact totals of the stored events. A node scans them, which may take any time as
// long as the node stays responsive: use the deadline of ctx to limit that. If the node fails, the
// client asks the next one.
//
// The error is an [oncelog.ErrInvalidQuery], an [oncelog.ErrTooManyGroups] if the result needs too
// much memory, an [oncelog.ErrUnexpectedCount], an [oncelog.ErrCursorAhead], an [oncelog.ErrTrimmed]
// (see [oncelog.Query.Partial]), or that of any read.
func (c *Client) Aggregate(
	ctx context.Context, a oncelog.Aggregation, consistency oncelog.Consistency,
) (totals oncelog.Totals, err error) {
	if err := a.Validate(); err != nil {
		return totals, err
	}
	path := withParameters("/aggregate", wire.AggregationParameters(&a, consistency))
	a = a.Unquoted()
	return scan(ctx, c, path, consistency, func(body io.Reader) (oncelog.Totals, error) { return wire.ReadTotals(body, &a) })
}

// CheckRemoved returns an [*oncelog.TrimmedError] if retention has removed events that were probably in the time range of q, even
// if that range has no start or no end. It only goes by q's topics, its conditions on topic, Since and Until, and scans nothing.
// If only events with dates after their arrival can have been in the range, [OnWarning] gets a warning instead.
func (c *Client) CheckRemoved(ctx context.Context, q oncelog.Query, consistency oncelog.Consistency) error {
	// A node would search its events for the field of any other condition.
	where := slices.DeleteFunc(slices.Clone(q.Where), func(condition string) bool { return !onTopic.MatchString(condition) })
	// A node checks every total that has a start, even one that selects no position.
	nothing := oncelog.Query{Topics: q.Topics, Allowed: q.Allowed, Where: where, Before: 1, Since: q.Since, Until: q.Until}
	if q.Since.IsZero() {
		nothing.Since = time.Date(oncelog.MinYear, time.January, 1, 0, 0, 0, 0, time.UTC)
	}
	totals, err := c.Aggregate(ctx, oncelog.Aggregation{Query: nothing}, consistency)
	if warn, ok := ctx.Value(warningKey{}).(func(oncelog.Warning)); ok {
		for _, w := range totals.Warnings {
			if w.Code == oncelog.WarnRemoved {
				warn(w)
			}
		}
	}
	return err
}

// onTopic matches the conditions that compare the field topic. Parsing them would make every client include the time zones
// that package query needs.
var onTopic = regexp.MustCompile(`^ *"?topic"? *[=!<>~]`)

// scan gets a result for which a node may take any time, as long as it passes the probes.
func scan[T any](
	ctx context.Context, c *Client, path string, consistency oncelog.Consistency, decode func(io.Reader) (T, error),
) (result T, err error) {
	r := request{method: http.MethodGet, path: path, silence: c.patience, scans: true}
	err = c.persist(ctx, r, func(b *backoff) error {
		r.waitsSince = b.since
		r.detour = &b.detour
		r.probe = newProbe(consistency)
		var err error
		result, err = scanAtOneNode(ctx, c, r, decode)
		if errors.As(err, new(*transportError)) {
			b.extend(r.probe.alive)
		}
		return err
	})
	return result, err
}

// scanAtOneNode decodes the response as it arrives, because it can have a million rows.
func scanAtOneNode[T any](ctx context.Context, c *Client, r request, decode func(io.Reader) (T, error)) (T, error) {
	var none T
	res, err := c.send(ctx, r)
	if err != nil {
		return none, err
	}
	defer func() { _ = res.Body.Close() }()
	body := &failingReader{Reader: res.Body}
	result, err := decode(body)
	switch {
	case err == nil:
		return result, nil
	case body.err != nil || errors.Is(err, io.ErrUnexpectedEOF):
		return none, incompleteAnswer(ctx, err)
	}
	return none, &transportError{cause: err, sent: true, complete: true}
}

// failingReader records why reading failed, to tell a broken connection from an invalid response.
type failingReader struct {
	io.Reader
	err error
}

func (r *failingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

// probe finds out whether a node is scanning, or is paused or cut off. It's silent either way, because
// the status of the response isn't known before the scan ends, and some proxies mistake an interim
// response for the final one. So the client sends the node a second request now and then.
type probe struct {
	// path is a read that selects nothing. It needs the same permission and quorum as the scan.
	path string
	// alive is for how long the node has passed the probes.
	alive time.Duration
}

func newProbe(consistency oncelog.Consistency) *probe {
	return &probe{path: pathOf(&oncelog.Query{Before: 1}, consistency)}
}

// run restarts the timer of x each time the node passes a probe. The caller must call stop when the
// response has begun, and can then read p.alive.
func (p *probe) run(x *exchange, h *http.Client, t *target) (stop func()) {
	ctx, cancel := context.WithCancel(x.caller)
	begun, silence := time.Now(), x.silence
	var probing sync.WaitGroup
	probing.Go(func() {
		for sleep.For(ctx, silence/4); ctx.Err() == nil; sleep.For(ctx, silence/4) {
			res, err := newExchange(ctx, silence, 0).do(h, t, request{method: http.MethodGet, path: p.path})
			if err != nil {
				continue
			}
			_, _ = io.Copy(io.Discard, io.LimitReader(res.Body, pieceBytes)) // so that the connection can be reused
			_ = res.Body.Close()
			if res.StatusCode == http.StatusOK {
				x.timer.Reset(silence)
				p.alive = time.Since(begun)
			}
		}
	})
	return func() {
		cancel()
		probing.Wait()
	}
}
