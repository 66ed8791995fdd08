package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/english"
	"github.com/oncelog/oncelog/internal/sleep"
)

// request is one API call.
type request struct {
	method, path, accept string
	// log is the id of the log that the request is for, or "" for any log.
	log  string
	body []byte
	// document, if set, is encoded as the body by [Client.do].
	document any
	// silence is how long the response may pause, or 0 for the client's patience.
	silence time.Duration
	// wait is how long the node may wait for something to return, in addition to the client's
	// patience.
	wait time.Duration
	// waitsSince is when the wait for a response began. It is set for streams and backups: only the
	// wait for their response has a time limit, because reading it may take any time.
	waitsSince time.Time
	// probe is set for a scan or a backup, whose node may be silent for as long as it passes the probe.
	probe *probe
	// scans is set if the request has no Request-Timeout, at which the node would end its scan.
	scans bool
	// searches is set for a read with a filter or a time range. The node responds or sends a sign of life when
	// the request times out, so that must happen well before the client's patience ends.
	searches bool
	// staysWithNode is set if no other node can continue the response once it has begun.
	staysWithNode bool
	// asksForEpoch is set for the requests of a [View].
	asksForEpoch bool
	// reviewed is set if the response's header may have warnings, see [OnWarning].
	reviewed bool
	// events is the number of events that the request publishes, or of holds that it places.
	events int
	// isDryRun is set for a request that changes nothing, despite its method.
	isDryRun bool
	// isUrgent asks the node to let the events overtake bulk loads.
	isUrgent bool
	// postpones is set for an ack with postponed events. It isn't retried if the cluster needs an upgrade, which can take days.
	postpones bool
	// changesTopics allows a consumer's new settings to drop events.
	changesTopics bool
	// isOutcome, if set, receives each problem, and reports whether it's the outcome of a single event or
	// hold. Such a problem counts like a receipt, even after an attempt whose outcome is unknown.
	isOutcome func(*wire.Problem) bool
	// endless is set if only the context limits the time for retries.
	endless bool
	// lasting is set if the client retries after every error, except a response of the cluster that
	// would stay the same.
	lasting bool
	// warn, if set, is called once if a lasting request gets no response for a long time, or an
	// error that would end other requests.
	warn func(error)
	// await, if set, is called before each attempt, and may delay it.
	await func(context.Context)
	// node is the node to ask, or nil for the next in turn.
	node *target
	// detour is shared by all attempts of the request. If it's nil, the request doesn't avoid slow nodes.
	detour *detour
}

// repeatable reports whether the client retries after an attempt that may have had an effect. It
// doesn't for most calls that change something: a consumer may have moved on since, or a new node
// may have the name of the node that left. A repeated removal would report that there is nothing to
// remove. Erasing the same positions again does no harm, and neither does releasing a hold again.
func (r *request) repeatable() bool {
	isIdempotent := r.method != http.MethodPost && r.method != http.MethodDelete
	return isIdempotent || r.isDryRun || r.events > 0 || r.lasting || r.path == erasuresPath ||
		strings.HasPrefix(r.path, holdsPath)
}

// changes reports whether the outcome of the request is unknown if its response is lost. Requests
// of workers don't count, because the client retries them until it knows.
func (r *request) changes() bool {
	return slices.Contains([]string{http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete}, r.method) && !r.lasting
}

// ask is [Client.do] with a function that decodes the response.
func ask[T any](ctx context.Context, c *Client, r request, decode func([]byte) (T, error)) (answer T, err error) {
	err = c.do(ctx, r, func(text []byte) (err error) {
		answer, err = decode(text)
		return err
	})
	return answer, err
}

// withDecoder returns a method of [wire.Decoder] as a function that takes a decoder from the pool.
// A new one would allocate 16 KiB for what it decodes.
func withDecoder[T any](c *Client, method func(*wire.Decoder, []byte) (T, error)) func([]byte) (T, error) {
	return func(text []byte) (T, error) {
		d := c.decoders.Get().(*wire.Decoder)
		defer c.decoders.Put(d)
		return method(d, text)
	}
}

// do sends a request to one node after the other until it succeeds or a retry can't help. read gets
// the response.
func (c *Client) do(ctx context.Context, r request, read func([]byte) error) (err error) {
	if r.document != nil {
		if r.body, err = wire.Encode(r.document); err != nil {
			return err
		}
	}
	ctx, cancel := c.limit(ctx, r, time.Now())
	defer cancel()
	return c.persist(ctx, r, func(b *backoff) error {
		if r.await != nil {
			r.await(ctx)
		}
		r.detour = &b.detour
		return c.attempt(ctx, r, read)
	})
}

// ignore discards a response.
func ignore([]byte) error { return nil }

// callTimeout limits a call whose context has no deadline.
const callTimeout = time.Minute

// limit returns ctx with the deadline for a request that last made progress at the given time. An
// endless request gets no deadline. Without [WithTimeout], ctx keeps a deadline that it has.
func (c *Client) limit(ctx context.Context, r request, progress time.Time) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); r.endless || ok && !c.hasTimeout {
		return ctx, func() {}
	}
	return context.WithDeadlineCause(ctx, progress.Add(cmp.Or(c.timeout, callTimeout)), c.expired)
}

// persist calls attempt until it succeeds, fails with an error that a retry can't fix, or the time
// for r is over. An attempt can make progress and then fail, for example if a stream breaks. It
// then resets the backoff that it was passed, and r gets its full time again.
func (c *Client) persist(ctx context.Context, r request, attempt func(*backoff) error) error {
	maybeStored, warned := false, false
	b := c.newBackoff()
	for {
		err := attempt(&b)
		if err == nil {
			return nil
		}
		again := retryable(err) || b.hasNewerNodes(err) || r.lasting && !isVerdict(err)
		if r.postpones && needsUpgrade(err) {
			again = false
		}
		if again && c.retry && r.warn != nil && !warned && (!retryable(err) || b.isLate()) {
			warned = true
			r.warn(err)
		}
		maybeStored = maybeStored || mayHaveStored(err)
		if r.repeatable() || !maybeStored {
			waiting, cancel := c.limit(ctx, r, b.since)
			err = c.awaitRetry(waiting, r.events, &b, err, again)
			cancel()
		}
		switch {
		case err != nil && r.events > 0:
			return publishError(err, maybeStored)
		case err != nil && maybeStored && r.changes() && !r.isDryRun:
			unsafe := r.method == http.MethodPost && !r.repeatable()
			return &unknownError{last: err, operation: requestError(err), unsafe: unsafe}
		case err != nil:
			return requestError(err)
		}
	}
}

// awaitRetry waits before the next attempt of a request that failed. If it must not be
// repeated, awaitRetry returns the reason. events is the number of events in the request, and again reports whether a
// retry may succeed.
func (c *Client) awaitRetry(ctx context.Context, events int, b *backoff, last error, again bool) error {
	if errors.Is(last, oncelog.ErrQueueFull) {
		c.refused.Add(1)
	}
	if !c.retry || !again || isDialerClosed(last) {
		return last
	}
	if b.allRefuse(last) && (!c.awaits || isHopeless(last)) {
		return c.notListening(last)
	}
	sleep.For(ctx, b.next(last))
	if ctx.Err() != nil {
		if events == 0 && b.reason != nil {
			last = b.reason // more useful than that the last attempt was cut off
		}
		return fmt.Errorf("%w, after %s: %w", ended(ctx), english.Count(max(b.attempts, 1), "attempt"), last)
	}
	c.log().DebugContext(ctx, "retrying a request", "attempts", b.attempts, "error", last)
	c.resent.Add(1)
	c.resentEvents.Add(int64(events))
	return nil
}

// retryable reports whether a later attempt, or one on another node, may succeed.
func retryable(err error) bool {
	if problem, ok := errors.AsType[*wire.Problem](err); ok {
		return problem.Status >= http.StatusInternalServerError || slices.Contains(passing, problem.Status)
	}
	var lost *transportError
	return errors.As(err, &lost) && !lost.complete
}

// isVerdict reports whether err is a response of the cluster that a retry can't change. A server
// error isn't, because another node may work, and neither is the response of a proxy that finds no
// node. But if the client's credentials are rejected, they will be rejected again.
func isVerdict(err error) bool {
	problem, ok := errors.AsType[*wire.Problem](err)
	if !ok || retryable(err) {
		return false
	}
	return problem.Code != "" || problem.Status == http.StatusUnauthorized || problem.Status == http.StatusForbidden
}

// passing has the statuses below 500 after which the same request can succeed, later or at another
// node.
var passing = []int{http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests}

// backoff computes the delays between the attempts of one request. The first round over all nodes
// is quick, because another node may be able to respond. Each further round takes longer.
type backoff struct {
	// since is when the request began or last made progress.
	since    time.Time
	targets  int
	attempts int
	// unreachable is how many attempts in a row have failed with an error that [backoff.allRefuse]
	// counts.
	unreachable int
	// retryAfter is the longest delay that a node has asked for in this round.
	retryAfter time.Duration
	// reason is the last error that a node responded with, or nil.
	reason error
	// outdated has the nodes whose version doesn't support the request.
	outdated map[*target]bool
	detour   detour
}

// extend gives a request more time for retries, because a node had been working on it for so long
// when it failed.
func (b *backoff) extend(worked time.Duration) { b.since = b.since.Add(worked) }

func (c *Client) newBackoff() backoff {
	return backoff{since: time.Now(), targets: len(c.rotation.nodes)}
}

// lateAfter is how long a worker waits for a response before it reports the delay.
const lateAfter = 10 * time.Second

// isLate reports whether all nodes were tried, and the request hasn't made progress for a long
// time.
func (b *backoff) isLate() bool { return b.attempts >= b.targets && time.Since(b.since) >= lateAfter }

const (
	firstBackoff = 10 * time.Millisecond
	maxBackoff   = time.Second
)

// allRefuse records an error, and reports whether the last attempts have tried all nodes, and all
// of them refused the connection. It also counts a node that doesn't exist, can't be trusted or
// speaks plain HTTP, and a proxy that responds in a node's place: waiting doesn't fix these.
func (b *backoff) allRefuse(err error) bool {
	if !errors.Is(err, syscall.ECONNREFUSED) && !isUnknownHost(err) && !isUntrusted(err) && !isProxied(err) {
		b.unreachable = 0
		return false
	}
	b.unreachable++
	return b.unreachable >= b.targets
}

// next returns the delay after an attempt that failed with last.
func (b *backoff) next(last error) time.Duration {
	if answer, ok := errors.AsType[*answerError](last); ok {
		b.reason = last
		b.retryAfter = max(b.retryAfter, answer.retryAfter)
	}
	b.detour.over = true
	if b.detour.bypassed != nil {
		// A detour doesn't count, so the first round still reaches every node.
		b.unreachable = 0
		return 0
	}
	b.attempts++
	round := b.attempts / b.targets
	delay := firstBackoff
	for range round {
		delay = min(2*delay, maxBackoff)
	}
	// The whole delay is random, so that clients that failed at the same time don't retry at the
	// same time.
	delay = rand.N(delay + 1)
	if b.attempts%b.targets == 0 {
		// This also spreads out clients that were told the same Retry-After.
		delay = max(delay, b.retryAfter+rand.N(b.retryAfter/2+firstBackoff))
		b.retryAfter = 0
	}
	return delay
}
