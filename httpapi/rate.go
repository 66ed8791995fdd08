package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// A token's rate never rejects a settlement, because its work is already done. That isn't a way around the
// rate: a hold lets one event pass, which still counts, and a retry of that event writes nothing.

// rateError means that a token has to wait.
type rateError struct {
	problem *wire.Problem
	wait    time.Duration
}

func newRateError(g *access.Grant, wait time.Duration) *rateError {
	return &rateError{wait: wait, problem: notNow(http.StatusTooManyRequests, wire.CodeRateLimited,
		"the token %q is limited to %d events/s on each node", g.Name, g.Rate)}
}

func (e *rateError) Error() string { return e.problem.Error() }

func (e *rateError) Unwrap() []error {
	return []error{e.problem, &oncelog.QueueFullError{RetryAfter: e.wait}}
}

// blame names the events that have to wait. Clients that join calls then retry those separately, so that
// they delay no settlement.
func (e *rateError) blame(found []oncelog.Receipt) {
	p := e.problem
	if !slices.ContainsFunc(found, isSettlement) {
		// This blames the whole request. In the client, settlements may be queued behind it.
		p.Errors = []oncelog.FieldError{{Detail: p.Detail}}
		return
	}
	for i, r := range found {
		if !isSettlement(r) && len(p.Errors) < wire.MaxFaults {
			p.Errors = append(p.Errors, oncelog.FieldError{Pointer: fmt.Sprintf("/%d", i), Detail: p.Detail})
		}
	}
	// With any other code, released Go clients would fail the named events instead of retrying them.
	p.Code = wire.CodeNotReady
	p.Detail += "; settlements don't have to wait if you send them without other events"
}

// singleOutRetries replaces blame while no hold is open. Splitting a batch has a price: it passes as a whole
// once the rate allows it, but its events would each have to wait for their turn. So this only names the
// duplicates, which may be retried settlements. Clients send those separately, and keep the rest together.
func (e *rateError) singleOutRetries(found []oncelog.Receipt) {
	const detail = "is already stored, and gets its receipt if you send it without new events"
	p := e.problem
	for i, r := range found {
		if isSettlement(r) && len(p.Errors) < wire.MaxFaults {
			p.Errors = append(p.Errors, oncelog.FieldError{Pointer: fmt.Sprintf("/%d", i), Detail: detail})
			p.Code = wire.CodeNotReady // as in blame
		}
	}
}

func isSettlement(r oncelog.Receipt) bool {
	return r.Status == oncelog.Stored || r.Status == oncelog.Duplicate
}

// publishWithinRate calls publish if the sender may publish the events now, or if all of them are settlements.
func (l grantedLog) publishWithinRate(
	ctx context.Context, events []oncelog.Event, publish publishFunc,
) ([]oncelog.Receipt, error) {
	receipts, err := l.publishAdmitted(ctx, events, publish)
	limited, isLimited := errors.AsType[*rateError](err)
	if !isLimited {
		return receipts, err
	}
	if ctx.Value(firstPartKey{}) != nil {
		return nil, err
	}
	found, findErr := l.FindSettlements(ctx, events)
	if findErr != nil {
		return nil, asUnavailable(findErr)
	}
	if len(found) == 0 {
		return nil, err
	}
	if slices.ContainsFunc(found, func(r oncelog.Receipt) bool { return !isSettlement(r) }) {
		if l.HasOpenHolds() {
			limited.blame(found)
		} else {
			limited.singleOutRetries(found)
		}
		return nil, err
	}
	return l.publishSettlements(ctx, events, found, publish)
}

// publishSettlements publishes the settlements that aren't stored yet, and completes their receipts in found.
func (l grantedLog) publishSettlements(
	ctx context.Context, events []oncelog.Event, found []oncelog.Receipt, publish publishFunc,
) ([]oncelog.Receipt, error) {
	var open []oncelog.Event
	var places []int
	for i := range found {
		if found[i].Status == oncelog.Stored {
			open = append(open, events[i])
			places = append(places, i)
		}
	}
	if len(open) == 0 {
		return found, nil
	}
	receipts, err := l.publishAdmitted(asLaterPart(ctx), open, publish)
	if invalid, ok := errors.AsType[*oncelog.ValidationError](err); ok {
		invalid.Fields = renumbered(invalid.Fields, places)
	}
	if early, ok := errors.AsType[*oncelog.MeterNotReadyError](err); ok {
		early.Fields = renumbered(early.Fields, places)
	}
	if err != nil {
		return nil, err
	}
	for i, r := range receipts {
		found[places[i]] = r
	}
	return found, nil
}

// renumbered turns pointers into a part of a request into pointers into the whole request. places has the
// index in the request for each event of the part.
func renumbered(faults []oncelog.FieldError, places []int) (moved []oncelog.FieldError) {
	byEvent := wire.ErrorsByEvent(faults)
	for i, place := range places {
		for _, f := range byEvent[i] {
			f.Pointer = fmt.Sprintf("/%d%s", place, f.Pointer)
			moved = append(moved, f)
		}
	}
	return moved
}

// publishAdmitted is [admitted] for a function with receipts.
func (l grantedLog) publishAdmitted(
	ctx context.Context, events []oncelog.Event, publish publishFunc,
) (receipts []oncelog.Receipt, err error) {
	err = admitted(ctx, l, events, func() error {
		receipts, err = publish(ctx, events)
		return err
	})
	return receipts, err
}
