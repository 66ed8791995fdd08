package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

const (
	// maxJoinedEvents and maxJoinedBytes limit what is sent together. A larger event is sent alone.
	maxJoinedEvents = 1000
	maxJoinedBytes  = 1 << 20
	// maxUrgentBytes replaces maxJoinedBytes for urgent calls, because nodes treat larger requests as bulk. To make
	// up for that, a full batch only waits while maxUrgentTurns are in progress.
	maxUrgentBytes = 64 << 10
	maxUrgentTurns = 8
	// maxPublishBytes limits the events of all urgent calls, and those of all others.
	maxPublishBytes = 64 << 20
	// maxTurn is how long a request may keep the next one waiting.
	maxTurn = time.Second
)

// joiner sends the events of concurrent calls together. It has no timer that waits for more events:
// while one request is in progress, it collects the events for the next one. Holds have their own joiner, and so
// do the events that must not wait behind bulk.
//
// A request that fails, or gets no response within maxTurn, no longer keeps the others waiting,
// because its node may be silent.
type joiner struct {
	client *Client
	// send makes one attempt, and returns a result for each call.
	send func(context.Context, exchangeFunc, []*call) ([]result, error)
	// memory is how much of maxPublishBytes is free.
	memory *semaphore.Weighted
	// isUrgent is set for holds, settlements and events with limits.
	isUrgent bool

	// mu guards the fields below, and the batches and calls.
	mu sync.Mutex
	// waiting has the batches that haven't been sent. New calls join the last one.
	waiting []*batch
	// turns has the batches that the others wait for. Only an urgent joiner has several.
	turns []*batch
	// last is how many calls the last batch had.
	last int
}

// batch has the calls whose events are sent together.
type batch struct {
	calls []*call
	// left is the number of calls that still wait for their result.
	left int
	// bytes is the length of the events as a JSON array.
	bytes int
	// deadline is the latest deadline of the calls.
	deadline time.Time
	// cancel ends the requests of the batch. It is nil before the first.
	cancel context.CancelCauseFunc
	// most is how many events a request may have. After a rejection that doesn't name the invalid
	// events, it is halved, and after a success, it is doubled.
	most int
	// admitted is set if a proxy has blocked an event of the batch, but doesn't block the client
	// itself.
	admitted bool
}

// call is one call of [Client.Publish] or [Client.Hold].
type call struct {
	key   oncelog.Key
	text  []byte
	batch *batch
	// sending is set while a request with the event is in progress. maybeStored and failure
	// describe the earlier requests.
	sending     bool
	maybeStored bool
	failure     error
	// done is set once the call has its result, or its context has ended. result has room for the
	// result.
	done   bool
	result chan result
}

// result has a receipt, a grant or an error.
type result struct {
	receipt oncelog.Receipt
	grant   oncelog.HoldReceipt
	err     error
}

// call sends a valid event or hold, whose JSON has about size bytes. It only calls encode once there is
// memory for that. ctx must have a deadline.
func (j *joiner) call(ctx context.Context, key oncelog.Key, size int, encode func() ([]byte, error)) result {
	if err := j.memory.Acquire(ctx, int64(size)); err != nil {
		return result{err: &noAnswerError{ended(ctx), oncelog.ErrNotApplied}}
	}
	defer j.memory.Release(int64(size))
	text, err := encode()
	if err != nil {
		return result{err: err}
	}
	c := &call{key: key, text: text, result: make(chan result, 1)}
	deadline, _ := ctx.Deadline()
	j.add(c, deadline)
	select {
	case r := <-c.result:
		return r
	case <-ctx.Done():
		if err := j.leave(c, ended(ctx)); err != nil {
			return result{err: err}
		}
		return <-c.result
	}
}

// add puts a call into the last waiting batch, or into a new one if that is full.
func (j *joiner) add(c *call, deadline time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	last := len(j.waiting) - 1
	if last < 0 || !j.hasSpace(j.waiting[last], c) {
		j.waiting = append(j.waiting, &batch{bytes: len("["), most: maxJoinedEvents})
		last++
	}
	b := j.waiting[last]
	c.batch = b
	b.calls = append(b.calls, c)
	b.left++
	b.bytes += len(c.text) + len(",")
	if deadline.After(b.deadline) {
		b.deadline = deadline
	}
	j.next()
}

func (j *joiner) hasSpace(b *batch, c *call) bool {
	most := maxJoinedBytes
	if j.isUrgent {
		most = maxUrgentBytes
	}
	return len(b.calls) < maxJoinedEvents && b.bytes+len(c.text)+len("]") <= most
}

// next gives a turn to each waiting batch that may start. The caller must hold mu.
func (j *joiner) next() {
	for i, b := range j.waiting {
		if slices.Contains(j.turns, b) { // it's still gathering
			continue
		}
		isFull := i < len(j.waiting)-1
		mayOverlap := j.isUrgent && isFull && len(j.turns) < maxUrgentTurns
		if len(j.turns) > 0 && !mayOverlap {
			return
		}
		j.turns = append(j.turns, b)
		go j.deliver(b)
	}
}

// pass ends the turn of a batch, if it still has it.
func (j *joiner) pass(b *batch) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.turns = slices.DeleteFunc(j.turns, b.is)
	j.next()
}

func (b *batch) is(other *batch) bool { return b == other }

// leave ends a call whose context has ended, and returns its error. It returns nil if the result of
// the call is available or about to arrive. The other calls of its batch continue.
func (j *joiner) leave(c *call, cause error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	b := c.batch
	if c.done {
		return nil
	}
	if b.left == 1 && b.cancel != nil {
		// No other call needs the request, so cancel it. Unlike cause, its result shows whether the
		// event may be stored.
		b.cancel(cause)
		return nil
	}
	b.finish(c)
	switch {
	case c.sending:
		return publishError(cause, true)
	case c.failure == nil:
		return &noAnswerError{cause, oncelog.ErrNotApplied}
	}
	return publishError(fmt.Errorf("%w: %w", cause, c.failure), c.maybeStored)
}

// finish marks a call as done.
func (b *batch) finish(c *call) {
	c.done = true
	b.left--
}

// deliver sends a waiting batch until all its calls are done.
func (j *joiner) deliver(b *batch) {
	j.gather(b)
	ctx, cancel := j.begin(b)
	defer cancel()
	defer j.pass(b)
	defer time.AfterFunc(maxTurn, func() { j.pass(b) }).Stop()
	retries := j.client.newBackoff()
	attempt := func(ctx context.Context, r request, read func([]byte) error) error {
		r.detour = &retries.detour
		r.isUrgent = j.isUrgent
		return j.client.attempt(ctx, r, read)
	}
	for calls := j.take(b); len(calls) > 0; calls = j.take(b) {
		results, err := j.send(ctx, attempt, calls)
		err = j.settle(b, calls, results, err)
		if err == nil {
			continue
		}
		j.pass(b)
		again := retryable(err) || retries.hasNewerNodes(err)
		if err = j.client.awaitRetry(ctx, len(calls), &retries, err, again); err != nil {
			if j.isShutOut(ctx, b, err) {
				calls = b.calls
			}
			j.fail(b, calls, err)
		}
	}
}

// gather waits while callers that just got their results add their next events to the batch.
// Otherwise these events would miss the batch, and small and large batches would alternate forever.
// A single caller doesn't wait.
func (j *joiner) gather(b *batch) {
	for before := 0; ; runtime.Gosched() {
		j.mu.Lock()
		now, alone := len(b.calls), j.last <= 1 && len(b.calls) == 1
		j.mu.Unlock()
		if alone || now == before {
			return
		}
		before = now
	}
}

// begin removes a batch from the waiting ones and returns the context for its requests.
func (j *joiner) begin(b *batch) (context.Context, context.CancelFunc) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.waiting = slices.DeleteFunc(j.waiting, b.is)
	j.last = len(b.calls)
	ctx, cancel := context.WithCancelCause(context.Background())
	b.cancel = cancel
	return context.WithDeadline(ctx, b.deadline)
}

// take returns the calls for the next request of a batch.
func (j *joiner) take(b *batch) []*call {
	j.mu.Lock()
	defer j.mu.Unlock()
	b.calls = slices.DeleteFunc(b.calls, func(c *call) bool { return c.done })
	calls := b.calls[:min(b.most, len(b.calls))]
	for _, c := range calls {
		c.sending = true
	}
	return calls
}

// arrayOf returns the texts of calls as a JSON array.
func arrayOf(calls []*call) []byte {
	size := len("]")
	for _, c := range calls {
		size += len(",") + len(c.text)
	}
	body := make([]byte, 0, size)
	for _, c := range calls {
		body = append(append(body, ','), c.text...)
	}
	body[0] = '['
	return append(body, ']')
}

// settle records how a request ended, and gives the calls their results where these are certain. It
// returns an error if the request failed for all calls.
func (j *joiner) settle(b *batch, calls []*call, results []result, err error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for i, c := range calls {
		c.sending = false
		if err == nil {
			b.answer(c, results[i])
			continue
		}
		c.maybeStored = c.maybeStored || mayHaveStored(err)
		c.failure = err
	}
	if err == nil {
		b.most *= 2
		return nil
	}
	rejected := rejections(err, len(calls))
	for i, rejection := range rejected {
		b.answer(calls[i], result{err: publishError(rejection, calls[i].maybeStored)})
	}
	switch {
	case len(rejected) > 0:
		return nil
	case len(calls) > 1 && rejectsEvents(err):
		// Send half of them, to find out which events are invalid.
		b.most = len(calls) / 2
		return nil
	}
	return err
}

// isShutOut reports whether the other calls of a batch would fail with err too. A proxy responds
// with 403 both to a client that it blocks and to an event that a filter rejects. Only in the
// second case does an empty event reach a node.
func (j *joiner) isShutOut(ctx context.Context, b *batch, err error) bool {
	if b.admitted || len(b.calls) == 1 || !isBlocked(err) {
		return false
	}
	_, err = j.send(ctx, j.client.attempt, []*call{{text: []byte("{}")}})
	b.admitted = !isBlocked(err)
	return !b.admitted
}

// isBlocked reports whether err is a 403 that isn't from a node, which would add a code.
func isBlocked(err error) bool {
	p, ok := errors.AsType[*wire.Problem](err)
	return ok && p.Status == http.StatusForbidden && p.Code == ""
}

// fail ends calls that aren't retried.
func (j *joiner) fail(b *batch, calls []*call, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range calls {
		b.answer(c, result{err: publishError(err, c.maybeStored)})
	}
}

// answer gives a call its result, unless the call has ended.
func (b *batch) answer(c *call, r result) {
	if !c.done {
		b.finish(c)
		c.result <- r
	}
}

// rejections returns the errors of the events that a node rejected in a batch of n events, by their
// index.
func rejections(err error, n int) map[int]error {
	var p *wire.Problem
	if n == 1 || !errors.As(err, &p) {
		return nil
	}
	rejections := make(map[int]error)
	for i, fields := range wire.ErrorsByEvent(p.Errors) {
		if i < 0 || i >= n {
			continue
		}
		own := *p
		invalid := oncelog.ValidationError{Fields: fields}
		if all, ok := errors.AsType[*oncelog.ValidationError](p); ok {
			invalid.What = all.What
		}
		own.Errors = fields
		own.Detail = invalid.Error()
		if p.Code != wire.CodeInvalidEvent {
			own.Detail = strings.TrimPrefix(own.Detail, oncelog.ErrInvalid.Error()+": ")
		}
		rejections[i] = &own
	}
	return rejections
}

// rejectsEvents reports whether err may be due to some of the events, so that the others could be
// stored without them. A 400 or 403 with a code is from a node that rejects the sender or the whole
// request. Without a code, it may be from a proxy that rejects an event.
func rejectsEvents(err error) bool {
	var p *wire.Problem
	if !errors.As(err, &p) {
		return false
	}
	switch p.Status {
	case http.StatusBadRequest, http.StatusForbidden:
		return p.Code == ""
	case http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
		return true
	}
	return false
}
