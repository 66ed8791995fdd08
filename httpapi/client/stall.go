package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/internal/sleep"
)

// A node that is frozen or cut off from the others is stalled. To a request, it looks like a node that
// scans, waits for events, or waits for an election. So the client checks a silent node with GET /readyz:
//
//	0 ms     the request is sent, or its response pauses
//	750 ms   the client asks the node whether it's ready
//	1000 ms  it isn't yet, so the client also asks the other nodes, and one of them is ready
//	1750 ms  the node still isn't: its requests move on, and it gets no more until it passes a check
const (
	// checkAfter is how long a node may be silent before a check, and how long a check's result is valid.
	checkAfter = 750 * time.Millisecond
	// checkPause is the time until a check turns to the other nodes, and between its requests to one node.
	checkPause = 250 * time.Millisecond
	// checkGrace is how much later than another node a node may be ready, for example after an election.
	checkGrace = 750 * time.Millisecond
	// checkTimeout limits each request of a check.
	checkTimeout = 2 * time.Second
)

var errStalled = fmt.Errorf("%w, and isn't ready although another node is", errSilent)

// check finds out whether a node is stalled. All requests to the node share it.
type check struct {
	cancel context.CancelFunc
	// done is closed once the fields below are set.
	done    chan struct{}
	stalled bool
	ended   time.Time
}

// isOlder reports whether the check ended at least so long ago.
func (k *check) isOlder(age time.Duration) bool {
	select {
	case <-k.done:
		return time.Since(k.ended) >= age
	default:
		return false
	}
}

// checkOf returns the node's check that is in progress or younger than maxAge, or starts one. A check
// outlasts ctx, because later calls need its result. It ends within seconds, or with [Client.Close].
func (c *Client) checkOf(ctx context.Context, t *target, maxAge time.Duration) *check {
	c.rotation.mu.Lock()
	defer c.rotation.mu.Unlock()
	if t.check != nil && !t.check.isOlder(maxAge) {
		return t.check
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	k := &check{cancel: cancel, done: make(chan struct{})}
	t.check = k
	go func() {
		defer close(k.done)
		defer cancel()
		k.stalled = c.examine(ctx, t)
		k.ended = time.Now()
	}()
	return k
}

// cancelChecks ends the checks in progress, and waits for them.
func (c *Client) cancelChecks() {
	for _, t := range c.rotation.nodes {
		c.rotation.mu.Lock()
		k := t.check
		c.rotation.mu.Unlock()
		if k != nil {
			k.cancel()
			<-k.done
		}
	}
}

// examine reports whether a node is stalled, and tells the rotation. If no node is ready, none is stalled,
// because a request would gain nothing from moving.
func (c *Client) examine(ctx context.Context, t *target) (stalled bool) {
	// doubt ends as soon as the node is ready.
	doubt, end := context.WithCancel(ctx)
	defer end()
	ready := false
	var asking sync.WaitGroup
	asking.Go(func() {
		ready = c.awaitReady(doubt, t)
		end()
	})
	sleep.For(doubt, checkPause)
	hasAlternative := doubt.Err() == nil && c.isAnotherReady(doubt, t)
	if hasAlternative {
		sleep.For(doubt, checkGrace)
	}
	end()
	asking.Wait()

	if ready {
		if c.rotation.readmit(t, time.Now()) {
			c.recordAnswer(ctx, t)
		}
		return false
	}
	if !hasAlternative || ctx.Err() != nil {
		return false
	}
	c.recordFailure(ctx, t, errStalled, false)
	return true
}

// awaitReady reports whether a node gets ready before ctx ends.
func (c *Client) awaitReady(ctx context.Context, t *target) bool {
	for ctx.Err() == nil {
		if c.isReady(ctx, t) {
			return true
		}
		sleep.For(ctx, checkPause)
	}
	return false
}

// isAnotherReady asks all nodes except t at the same time.
func (c *Client) isAnotherReady(ctx context.Context, t *target) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var found atomic.Bool
	var asking sync.WaitGroup
	for _, other := range c.rotation.nodes {
		asking.Go(func() {
			if other != t && c.isReady(ctx, other) {
				found.Store(true)
				cancel()
			}
		})
	}
	asking.Wait()
	return found.Load()
}

func (c *Client) isReady(ctx context.Context, t *target) bool {
	res, err := newExchange(ctx, checkTimeout, 0).do(c.http, t, request{method: http.MethodGet, path: "/readyz"})
	if err != nil {
		return false
	}
	defer func() { _ = res.Body.Close() }()
	_, err = io.Copy(io.Discard, io.LimitReader(res.Body, pieceBytes)) // so that the connection can be reused
	// A proxy may reject this path, which must not count against the node.
	return err == nil && res.StatusCode < http.StatusInternalServerError
}

// isStalledNow checks a node before a request. It leaves most of the call's time for that request.
func (c *Client) isStalledNow(ctx context.Context, t *target) bool {
	k := c.checkOf(ctx, t, 0)
	ctx, cancel := context.WithTimeout(ctx, c.patienceOf(ctx)/2)
	defer cancel()
	select {
	case <-k.done:
		return k.stalled
	case <-ctx.Done():
		return false
	}
}

// watchdog has a node checked while an exchange waits for it, and cancels the exchange if the node is
// stalled. A nil watchdog does nothing.
type watchdog struct {
	client   *Client
	node     *target
	exchange *exchange

	// mu guards the fields below.
	mu      sync.Mutex
	timer   *time.Timer
	waiting bool
}

// start begins a wait for the node.
func (w *watchdog) start() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiting = true
	if w.timer == nil {
		w.timer = time.AfterFunc(checkAfter, w.check)
		return
	}
	w.timer.Reset(checkAfter)
}

// stop ends the wait that start began.
func (w *watchdog) stop() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.waiting = false
	w.timer.Stop()
}

func (w *watchdog) check() {
	k := w.client.checkOf(w.exchange.caller, w.node, checkAfter)
	<-k.done
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.waiting {
		return
	}
	if k.stalled {
		w.exchange.cancel(errStalled)
		return
	}
	w.timer.Reset(checkAfter - time.Since(k.ended))
}
