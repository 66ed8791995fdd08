package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// Publish stores one event. When it returns a receipt, a majority of the nodes has the event on
// disk.
//
// Call it from any number of goroutines. The client combines the events that are published during a
// request into the next one, with up to 1,000 events or 1 MiB, and never delays a single caller for
// that. Each caller gets the receipt or the error of its own event. If the events of all callers
// exceed 64 MiB, further callers wait.
//
// Events with limits, and the settlements of this client's holds, overtake bulk loads. They have their own
// requests of up to 64 KiB, and share another 64 MiB with holds.
//
// Publish returns an error along with the receipt if the event isn't stored: an [oncelog.ErrConflict] if the log has
// another payload for its key, or an [oncelog.ErrOverLimit] if one of its [oncelog.Limits] refuses it. While
// a meter of its limits isn't ready, the client retries.
//
// If ctx ends before the client sends the event, the error is an [oncelog.ErrNotApplied]. If it
// ends later, the error is an [oncelog.ErrOutcomeUnknown]. You can always publish the same event
// again.
func (c *Client) Publish(ctx context.Context, e oncelog.Event) (oncelog.Receipt, error) {
	if err := e.Validate(); err != nil {
		return oncelog.Receipt{}, err
	}
	j, settles := c.joiner, c.holds.remove(e.Key())
	if settles || len(e.Limits) > 0 {
		j = c.checkJoiner
	}
	receipt, err := c.publish(ctx, j, &e)
	if err != nil && settles {
		c.holds.add(e.Key()) // for the caller's retry
	}
	if err != nil {
		return receipt, err
	}
	return receipt, receipt.Err()
}

// publish publishes a valid event, together with others unless j is nil.
func (c *Client) publish(ctx context.Context, j *joiner, e *oncelog.Event) (oncelog.Receipt, error) {
	size := sizeHint(e)
	encode := func() ([]byte, error) { return wire.AppendEvent(make([]byte, 0, size), e) }
	if j != nil {
		var cancel context.CancelFunc
		ctx, cancel = c.limit(ctx, request{}, time.Now())
		defer cancel()
		// An event whose meter isn't ready continues alone, so that the others don't wait for it.
		if r := j.call(ctx, e.Key(), size, encode); !awaitsMeter(r.err) || ctx.Err() != nil {
			return r.receipt, r.err
		}
	}
	text, err := encode()
	if err != nil {
		return oncelog.Receipt{}, err
	}
	return c.publishOne(ctx, c.do, text, e.Key())
}

// awaitsMeter reports whether an event was rejected because a meter of its limits isn't ready.
func awaitsMeter(err error) bool {
	p, ok := errors.AsType[*wire.Problem](err)
	return ok && p.Code == wire.CodeNotReady && len(p.Errors) > 0
}

// PublishBatch stores 1 to [oncelog.MaxBatchEvents] events, whose JSON is at most
// [oncelog.MaxBodyBytes] long. It returns a receipt for each event, in the same order. If an event
// is invalid, none is stored. After an [oncelog.ErrOutcomeUnknown], some may be stored.
//
// An event that conflicts or exceeds a limit doesn't stop the batch. PublishBatch then returns a
// [*BatchError] along with all receipts. With any other error, the receipts are nil.
func (c *Client) PublishBatch(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	body, err := encodeBatch(events)
	if err != nil {
		return nil, err
	}
	receipts, err := c.publishBatch(ctx, c.do, body, len(events), func(i int) oncelog.Key { return events[i].Key() })
	if err != nil {
		return nil, err
	}
	for i := range receipts {
		if receipts[i].Err() != nil {
			return receipts, &BatchError{Receipts: receipts, Index: i}
		}
	}
	return receipts, nil
}

// BatchError means that each event of a batch has its outcome, but at least one isn't stored. It matches
// the error that [Client.Publish] would return for the first such event: an [oncelog.ErrConflict] or an
// [oncelog.ErrOverLimit]. Retrying the batch doesn't change any outcome.
type BatchError struct {
	// Receipts has a receipt for each event, in the batch's order. [oncelog.Receipt.Err] is nil for the stored ones.
	Receipts []oncelog.Receipt
	// Index is the index of the first event that isn't stored.
	Index int
}

// Error describes the first event that isn't stored.
func (e *BatchError) Error() string {
	return fmt.Sprintf("the batch's event at index %d isn't stored: %v", e.Index, e.Unwrap())
}

// Unwrap returns the error of the first event that isn't stored.
func (e *BatchError) Unwrap() error { return e.Receipts[e.Index].Err() }

// exchangeFunc sends a request and calls read with the response. It is [Client.do] with retries,
// and [Client.attempt] without.
type exchangeFunc func(ctx context.Context, r request, read func([]byte) error) error

// sendEvents makes one attempt to publish the events of calls.
func (c *Client) sendEvents(ctx context.Context, attempt exchangeFunc, calls []*call) ([]result, error) {
	if len(calls) == 1 {
		receipt, err := c.publishOne(ctx, attempt, calls[0].text, calls[0].key)
		return []result{{receipt: receipt}}, err
	}
	receipts, err := c.publishBatch(ctx, attempt, arrayOf(calls), len(calls), func(i int) oncelog.Key {
		return calls[i].key
	})
	results := make([]result, len(receipts))
	for i := range receipts {
		results[i].receipt = receipts[i]
	}
	return results, err
}

// publishOne sends one event, given as JSON.
func (c *Client) publishOne(
	ctx context.Context, exchange exchangeFunc, text []byte, key oncelog.Key,
) (receipt oncelog.Receipt, err error) {
	r := request{method: http.MethodPost, path: "/publish", body: text, events: 1}
	r.isOutcome = func(p *wire.Problem) bool {
		if over := p.OverLimit; over != nil {
			receipt = over.Receipt()
			receipt.Key = key
		}
		return p.OverLimit != nil
	}
	err = exchange(ctx, r, func(answer []byte) (err error) {
		receipt, err = withDecoder(c, (*wire.Decoder).Receipt)(answer)
		if err != nil {
			return err
		}
		if receipt.Key != key {
			return fmt.Errorf("%w: the receipt is for another event", wire.ErrAnswer)
		}
		return nil
	})
	return receipt, err
}

// publishBatch sends a JSON array of n events. key returns the key of each.
func (c *Client) publishBatch(
	ctx context.Context, exchange exchangeFunc, body []byte, n int, key func(i int) oncelog.Key,
) (receipts []oncelog.Receipt, err error) {
	r := request{method: http.MethodPost, path: "/publish/batch", body: body, events: n}
	err = exchange(ctx, r, func(answer []byte) (err error) {
		if receipts, err = withDecoder(c, (*wire.Decoder).BatchAnswer)(answer); err != nil {
			return err
		}
		if len(receipts) != n {
			return fmt.Errorf("%w: it has %d receipts for %d events", wire.ErrAnswer, len(receipts), n)
		}
		for i := range receipts {
			if receipts[i].Key != key(i) {
				return fmt.Errorf("%w: receipt %d is for another event", wire.ErrAnswer, i)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return receipts, nil
}

// sizeHint estimates the length of an event's JSON, so that encoding rarely has to grow its buffer.
// The buffer isn't reused, because the HTTP client may still read a request when its response has
// arrived.
func sizeHint(e *oncelog.Event) int {
	const fieldNames, limit = 128, 48
	return fieldNames + limit*len(e.Limits) + len(e.Topic) + len(e.EventID) + len(e.Source) + len(e.Payload)
}

// encodeBatch returns a JSON array of events. It validates them first: encoding would replace
// invalid UTF-8, and so change an event_id.
func encodeBatch(events []oncelog.Event) ([]byte, error) {
	size := 2
	for i := range events {
		size += sizeHint(&events[i])
	}
	dst := append(make([]byte, 0, size), '[')
	for i := range events {
		if i > 0 {
			dst = append(dst, ',')
		}
		err := events[i].Validate()
		if err != nil {
			return nil, fmt.Errorf("event %d: %w", i, err)
		}
		dst, err = wire.AppendEvent(dst, &events[i])
		if err != nil {
			return nil, fmt.Errorf("event %d: %w", i, err)
		}
	}
	return append(dst, ']'), nil
}
