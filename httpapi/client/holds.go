package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
)

const holdsPath = "/holds"

// Hold reserves an event's amounts without storing the event. Only do the work if the error is nil. Then
// publish [oncelog.Hold.Settlement], or call [Client.Release]. To renew or raise a hold, call Hold again
// with the same key, timestamp and holder.
//
// If the hold isn't granted, the error is an [oncelog.ErrOverLimit], [oncelog.ErrAlreadyStored],
// [oncelog.ErrAlreadyHeld] or [oncelog.ErrOtherRows]. After an [oncelog.ErrOutcomeUnknown], the hold may
// have been granted: repeat it, release it, or let it expire. While [oncelog.MaxHolds] are open, the
// client retries.
//
// Like [Client.Publish], Hold combines the calls of many goroutines into few requests.
func (c *Client) Hold(ctx context.Context, h oncelog.Hold) (oncelog.HoldReceipt, error) {
	if err := h.Validate(); err != nil {
		return oncelog.HoldReceipt{}, err
	}
	grant, err := c.hold(ctx, &h)
	if err == nil {
		c.holds.add(h.Key())
	}
	return grant, err
}

// hold places a valid hold, together with others if the client joins them.
func (c *Client) hold(ctx context.Context, h *oncelog.Hold) (oncelog.HoldReceipt, error) {
	ctx, cancel := c.limit(ctx, request{}, time.Now())
	defer cancel()
	size := sizeHint(&h.Event) + len(h.Holder)
	encode := func() ([]byte, error) { return wire.AppendHold(make([]byte, 0, size), h) }
	if c.holdJoiner != nil {
		// A hold that has to wait continues alone, so that the others don't wait for it.
		r := c.holdJoiner.call(ctx, h.Key(), size, encode)
		if !awaitsMeter(r.err) && !errors.Is(r.err, oncelog.ErrTooManyHolds) || ctx.Err() != nil {
			return r.grant, r.err
		}
	}
	text, err := encode()
	if err != nil {
		return oncelog.HoldReceipt{}, err
	}
	r, err := c.holdOne(ctx, c.do, text, h.Key())
	if err != nil {
		return oncelog.HoldReceipt{}, err
	}
	return r.grant, r.err
}

// holdOne sends one hold, given as JSON. The result has the error if the cluster has decided against it.
func (c *Client) holdOne(ctx context.Context, exchange exchangeFunc, text []byte, key oncelog.Key) (r result, err error) {
	req := request{method: http.MethodPost, path: holdsPath, body: text, events: 1}
	req.isOutcome = func(p *wire.Problem) bool {
		if p.Code != "" && slices.Contains(outcomeStatuses, p.Status) { // without a code, it's from a proxy
			r.err = p
		}
		return r.err != nil
	}
	err = exchange(ctx, req, func(answer []byte) (err error) {
		r.grant, err = withDecoder(c, (*wire.Decoder).Grant)(answer)
		if err != nil {
			return err
		}
		if r.grant.Key != key {
			return fmt.Errorf("%w: the grant is for another hold", wire.ErrAnswer)
		}
		return nil
	})
	return r, err
}

// sendHolds makes one attempt to place the holds of calls.
func (c *Client) sendHolds(ctx context.Context, attempt exchangeFunc, calls []*call) (results []result, err error) {
	if len(calls) == 1 {
		r, err := c.holdOne(ctx, attempt, calls[0].text, calls[0].key)
		return []result{r}, err
	}
	req := request{method: http.MethodPost, path: holdsPath + "/batch", body: arrayOf(calls), events: len(calls)}
	err = attempt(ctx, req, func(answer []byte) error {
		all, err := withDecoder(c, (*wire.Decoder).HoldResults)(answer)
		if err != nil {
			return err
		}
		if len(all) != len(calls) {
			return fmt.Errorf("%w: it has %d results for %d holds", wire.ErrAnswer, len(all), len(calls))
		}
		for i := range all {
			if all[i].Err == nil && all[i].Grant.Key != calls[i].key {
				return fmt.Errorf("%w: grant %d is for another hold", wire.ErrAnswer, i)
			}
			results = append(results, result{grant: all[i].Grant, err: all[i].Err})
		}
		return nil
	})
	return results, err
}

// Release ends a hold without storing anything. It succeeds even if the holder has no hold with this key,
// so retrying is always safe. Don't release a hold whose settlement has an unknown outcome, because another
// holder could then repeat the work.
func (c *Client) Release(ctx context.Context, key oncelog.Key, holder string) error {
	if err := wire.CheckRelease(key, holder); err != nil {
		return err
	}
	c.holds.remove(key)
	parameters := url.Values{"topic": {key.Topic}, "event_id": {key.EventID}, "holder": {holder}}
	return c.do(ctx, request{method: http.MethodDelete, path: withParameters(holdsPath, parameters)}, ignore)
}
