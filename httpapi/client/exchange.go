package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/httpapi/wire"
)

// maxAnswerBytes limits a response that is read into memory. The largest is the response to a full
// batch of events with the longest names.
const maxAnswerBytes = 256 << 20

// attempt sends a request to one node and reads its response.
func (c *Client) attempt(ctx context.Context, r request, read func([]byte) error) error {
	res, err := c.send(ctx, r)
	if err != nil {
		if p, ok := errors.AsType[*wire.Problem](err); ok && r.isOutcome != nil && r.isOutcome(p) {
			return nil
		}
		return err
	}
	defer func() { _ = res.Body.Close() }()
	text := c.answers.Get().(*bytes.Buffer)
	defer c.answers.Put(text)
	text.Reset()
	if _, err := text.ReadFrom(io.LimitReader(res.Body, maxAnswerBytes)); err != nil {
		return incompleteAnswer(ctx, err)
	}
	if err := read(text.Bytes()); err != nil {
		if isCutOff(res.Header, text.Bytes()) {
			return incompleteAnswer(ctx, errCutOff)
		}
		return &transportError{cause: err, sent: true, complete: true}
	}
	if r.reviewed {
		reportWarnings(ctx, res.Header)
	}
	return nil
}

// send sends a request to one node. It returns an error unless the response has a status of
// success. The caller closes the response's body.
func (c *Client) send(ctx context.Context, r request) (*http.Response, error) {
	if ctx.Err() != nil {
		return nil, &transportError{cause: ended(ctx)}
	}
	for _, t := range c.rotation.stalled() {
		c.checkOf(ctx, t, checkAfter) // in the background, so that no call waits for the node again
	}
	t, trial := c.route(r)
	res, err := c.sendTo(ctx, r, t, trial)
	if err != nil && ctx.Err() == nil && !isVerdict(err) {
		c.rotation.doubt(t, time.Now())
	}
	if err == nil && r.asksForEpoch && res.Header.Get(epochHeader) == "" {
		_ = res.Body.Close()
		return nil, &outdatedError{t, "serve views, because it sends no header " + epochHeader, errors.ErrUnsupported}
	}
	return res, err
}

// sendTo is [Client.send] for a node that has been chosen. trial reports whether it didn't respond last time.
func (c *Client) sendTo(ctx context.Context, r request, t *target, trial bool) (*http.Response, error) {
	waiting, cancel := ctx, func() {}
	if !r.waitsSince.IsZero() {
		waiting, cancel = c.limit(ctx, r, r.waitsSince)
	}
	defer cancel()
	if trial && c.hasOthers() {
		if err := c.try(waiting, t); err != nil {
			return nil, c.failure(t, r, err, false)
		}
	}
	// With a limit on connections, a check could wait behind the request that it's for.
	mayMove := c.hasOthers() && !c.awaitsConnections
	// Leaving a request that can't be repeated would make its outcome unknown, so the check comes first.
	checksFirst := r.node == nil && !r.repeatable()
	if mayMove && checksFirst && c.isStalledNow(waiting, t) {
		return nil, c.failure(t, r, errStalled, false)
	}
	connect := time.Duration(0)
	if mayMove && r.node == nil {
		connect = c.trialPatience(waiting, t)
	}
	begun, patience := time.Now(), c.patienceOf(waiting)
	x := newExchange(ctx, patience+r.wait, connect)
	if mayMove && !checksFirst {
		x.watchdog = &watchdog{client: c, node: t, exchange: x}
	}
	res, err := x.do(c.http, t, r)
	if r.events > 0 {
		decided := err == nil && slices.Contains(outcomeStatuses, res.StatusCode)
		c.rotation.published(t, time.Now(), decided && res.Header.Get(leaderHeader) == "true")
	}
	if err != nil {
		c.recordFailure(ctx, t, err, x.sent())
		return nil, c.failure(t, r, err, x.sent())
	}
	c.recordAnswer(ctx, t)
	c.rotation.noteSpeed(t, res, time.Now())
	// A node that is cut off fails when the request's time is up, which may be before any check.
	if res.StatusCode >= http.StatusInternalServerError && time.Since(begun) >= min(patience/3, checkAfter) {
		c.rotation.stall(t, time.Now())
	}
	if res.StatusCode >= http.StatusMultipleChoices {
		defer func() { _ = res.Body.Close() }()
		return nil, asOutdated(t, r, t.rejection(problemOf(res, t.proxy)))
	}
	return res, nil
}

// outcomeStatuses has the statuses that report the cluster's decision about an event or a hold.
var outcomeStatuses = []int{http.StatusOK, http.StatusPaymentRequired, http.StatusConflict}

// leaderHeader marks the leader's responses to publications.
const leaderHeader = "Oncelog-Leader"

// maxLeaderBytes is the largest publication that prefers the leader. For a larger one, decoding costs
// more than forwarding, and the followers should share that work.
const maxLeaderBytes = 256 << 10

// choose returns the node for an attempt. trial reports whether the node didn't respond last time.
func (c *Client) choose(r request) (t *target, trial bool) {
	if r.node != nil {
		return r.node, false
	}
	if r.events > 0 && len(r.body) <= maxLeaderBytes && c.prefersLeader {
		if leader := c.rotation.preferred(time.Now()); leader != nil {
			return leader, false
		}
	}
	return c.rotation.next(time.Now())
}

// try checks whether a node that didn't respond last time works again. The node has little time for
// that. A caller's request, which may take long, is only sent if the check succeeds.
func (c *Client) try(ctx context.Context, t *target) error {
	x := newExchange(ctx, c.trialPatience(ctx, t), 0)
	res, err := x.do(c.http, t, request{method: http.MethodGet, path: "/livez"})
	if err != nil {
		c.recordFailure(ctx, t, err, x.sent())
		return err
	}
	c.recordAnswer(ctx, t)
	_, _ = io.Copy(io.Discard, io.LimitReader(res.Body, pieceBytes)) // so that the connection can be reused
	return res.Body.Close()
}

// failure returns the error for a request that got no response. sent reports whether the request
// may have reached the node.
func (c *Client) failure(t *target, r request, err error, sent bool) error {
	hopeless := isUntrusted(err) && c.rotation.distrustsMost()
	err = fmt.Errorf("%s %s%s: %w", r.method, t.base, r.path, err)
	proxied := t.proxy != "" && !sent
	if proxied {
		err = fmt.Errorf("%w, through the proxy %s", err, t.proxy)
	}
	return &transportError{cause: err, sent: sent, hopeless: hopeless, proxied: proxied}
}

// recordFailure makes the rotation skip a node that was silent, or that the client couldn't connect
// to. A request that its caller canceled says nothing about the node.
func (c *Client) recordFailure(ctx context.Context, t *target, err error, sent bool) {
	if errors.Is(err, errSilent) {
		c.rotation.stall(t, time.Now())
	}
	untrusted := isUntrusted(err)
	if !untrusted && (ctx.Err() != nil || sent && !isDial(err) && !errors.Is(err, errSilent)) {
		c.rotation.unclear(t)
	} else if c.rotation.silent(t, time.Now(), untrusted) {
		c.log().WarnContext(ctx, "a node does not respond", "node", t.base, "error", err)
	}
}

// recordAnswer makes the rotation use a node again that it skipped.
func (c *Client) recordAnswer(ctx context.Context, t *target) {
	if c.rotation.answered(t) {
		c.log().InfoContext(ctx, "a node responds again", "node", t.base)
	}
}

// log returns the logger for what the client does on its own.
func (c *Client) log() *slog.Logger { return cmp.Or(c.logger, unheard) }

var unheard = slog.New(slog.DiscardHandler)

// isDial reports whether err means that no connection could be made, even if the HTTP client
// doesn't support httptrace.
func isDial(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

const (
	// defaultPatience is longer than a node's default time limit for a response, 10 s.
	defaultPatience = 12 * time.Second
	// firstTrial is how long a node may take at first to accept a connection, or to show that it
	// works again, if there are other nodes to try. A machine that is off never responds.
	firstTrial = time.Second
	// minPatience is how long a node may be silent if half of the remaining time is shorter than
	// this.
	minPatience = 250 * time.Millisecond
)

// hasOthers reports whether a request that fails at one node is retried at another.
func (c *Client) hasOthers() bool { return c.retry && len(c.rotation.nodes) > 1 }

// patienceOf returns how long a node may be silent in an attempt that starts now. If there are
// other nodes to try, an attempt gets half of the remaining time, so that one silent node doesn't
// use up the whole deadline.
func (c *Client) patienceOf(ctx context.Context) time.Duration {
	patience := c.patience
	deadline, _ := ctx.Deadline()
	if left := time.Until(deadline); left > 0 { // otherwise ctx has no deadline, or has ended
		if c.hasOthers() {
			left = min(left, max(left/2, minPatience))
		}
		patience = min(patience, left)
	}
	return patience
}

// trialPatience returns how long a node may take to accept a connection, or to show that it works
// again. It is short if another node may respond. If no node does, the network may be slow, so each
// attempt gets more time than the one before.
func (c *Client) trialPatience(ctx context.Context, t *target) time.Duration {
	patience, most := firstTrial, c.patienceOf(ctx)
	for range c.rotation.misses(t) {
		patience *= 2
		if patience >= most {
			break
		}
	}
	return min(patience, most)
}

// logHeader identifies the log that the ids of a request or a response belong to.
const logHeader = "Oncelog-Log"

// pieceBytes is the largest request body that a node must receive within the patience. For a larger
// body, the time starts again with each part.
const pieceBytes = 64 << 10

// exchange is one HTTP request and its response. It is canceled when the node is silent for too
// long: it neither receives a part of the request nor sends a part of the response. A large body
// may take any time as long as data is flowing.
type exchange struct {
	// caller is the context of the call, and ctx that of the request.
	caller  context.Context
	ctx     context.Context
	cancel  context.CancelCauseFunc
	silence time.Duration
	// connect is how long the client may wait for a connection, or 0 for as long as the node may be
	// silent.
	connect time.Duration
	timer   *time.Timer
	// watchdog is nil if the exchange stays with a node that is stalled.
	watchdog *watchdog
	// connecting is true while the HTTP client has no connection for the request yet. It stays
	// false with HTTP clients that do not support httptrace.
	connecting atomic.Bool
}

// newExchange starts to wait for the node.
func newExchange(ctx context.Context, silence, connect time.Duration) *exchange {
	x := &exchange{caller: ctx, connect: connect}
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) {
			x.connecting.Store(true)
			if x.connect > 0 {
				x.timer.Reset(x.connect)
			}
		},
		GotConn: func(httptrace.GotConnInfo) {
			x.connecting.Store(false)
			if x.connect > 0 {
				x.timer.Reset(x.silence)
			}
		},
	})
	x.ctx, x.cancel = context.WithCancelCause(ctx)
	x.allow(silence)
	return x
}

// allow sets how long the node may be silent, and starts the timer.
func (x *exchange) allow(silence time.Duration) {
	x.silence = silence
	x.timer = time.AfterFunc(silence, func() {
		if x.connect > 0 && x.connecting.Load() {
			x.cancel(fmt.Errorf("%w: no connection within %s", errSilent, x.connect.Round(time.Millisecond)))
			return
		}
		x.cancel(fmt.Errorf("%w for %s", errSilent, silence.Round(time.Millisecond)))
	})
}

// sent reports whether the request may have reached the node.
func (x *exchange) sent() bool { return !x.connecting.Load() }

// do sends a request to a node. The caller closes the response's body.
func (x *exchange) do(h *http.Client, t *target, r request) (*http.Response, error) {
	req, err := x.request(t, r)
	if err != nil {
		x.end()
		return nil, err
	}
	stopProbing := func() {}
	if r.probe != nil {
		stopProbing = r.probe.run(x, h, t)
	}
	x.watchdog.start()
	res, err := h.Do(req)
	x.watchdog.stop()
	stopProbing()
	if err != nil {
		err = x.explain(err)
		x.end()
		return nil, err
	}
	x.timer.Stop()
	if r.silence > 0 {
		x.allow(r.silence)
		x.timer.Stop()
	}
	if r.staysWithNode {
		x.watchdog = nil
	}
	res.Body = &answerBody{exchange: x, body: res.Body}
	return res, nil
}

func (x *exchange) request(t *target, r request) (*http.Request, error) {
	req, err := http.NewRequestWithContext(x.ctx, r.method, t.base+r.path, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	if getBody := req.GetBody; len(r.body) > pieceBytes {
		req.GetBody = func() (io.ReadCloser, error) {
			body, err := getBody()
			return &requestBody{body, x}, err
		}
		req.Body, err = req.GetBody()
	}
	req.Header = http.Header{"User-Agent": {"oncelog-client"}}
	// The node should respond a little sooner than the client stops waiting. An aggregation has no
	// such limit, and ends when the client disconnects.
	share := 0.95
	if r.searches {
		share = 0.5
	}
	if !r.scans {
		req.Header["Request-Timeout"] = []string{strconv.FormatFloat(max(share*x.silence.Seconds(), 0.001), 'f', 3, 64)}
	}
	if t.authorization != nil {
		req.Header["Authorization"] = t.authorization
	}
	if r.log != "" {
		req.Header[logHeader] = []string{r.log}
	}
	if r.isUrgent {
		req.Header["Prefer"] = []string{"urgent"}
	}
	if r.asksForEpoch {
		req.Header["Prefer"] = []string{"epoch"}
	}
	if r.changesTopics {
		req.Header[wire.ChangeTopicsHeader] = []string{"true"}
	}
	if r.accept != "" {
		req.Header["Accept"] = []string{r.accept}
	}
	if r.method == http.MethodPost {
		req.Header["Content-Type"] = []string{"application/json"}
	}
	return req, err
}

// explain returns the reason why the exchange was canceled, if it was, or err without the URL that
// [http.Client] adds.
func (x *exchange) explain(err error) error {
	if x.caller.Err() != nil {
		return ended(x.caller)
	}
	if cause := context.Cause(x.ctx); cause != nil {
		return cause
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return errPlainHTTP
	}
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		return wrapped.Err
	}
	return err
}

func (x *exchange) end() {
	x.timer.Stop()
	x.cancel(nil)
}

// requestBody restarts the exchange's timer whenever the node has received a part of a large body.
// A small body isn't wrapped: net/http writes it together with the header, which saves a system
// call on each side.
type requestBody struct {
	io.ReadCloser
	exchange *exchange
}

func (b *requestBody) Read(p []byte) (int, error) {
	b.exchange.timer.Reset(b.exchange.silence)
	return b.ReadCloser.Read(p)
}

// answerBody runs the exchange's timer only while the caller waits for the node.
type answerBody struct {
	exchange *exchange
	body     io.ReadCloser
}

func (b *answerBody) Read(p []byte) (int, error) {
	b.exchange.timer.Reset(b.exchange.silence)
	b.exchange.watchdog.start()
	n, err := b.body.Read(p)
	b.exchange.watchdog.stop()
	b.exchange.timer.Stop()
	if err != nil && !errors.Is(err, io.EOF) {
		err = b.exchange.explain(err)
	}
	return n, err
}

func (b *answerBody) Close() error {
	err := b.body.Close()
	b.exchange.end()
	return err
}
