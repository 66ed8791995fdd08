package refund

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// event is a selected event, with what a node has said about its refund.
type event struct {
	oncelog.Key
	id uint64
	// timestamp is in nanoseconds since 1970.
	timestamp int64
	state     state
	// refundID is the position of its refund, or 0.
	refundID uint64
	// amounts takes less memory than a receipt's map.
	amounts oncelog.MeterTotals
	// reason is set if the state is failed.
	reason string
}

type state uint8

const (
	free state = iota
	negative
	refundable
	refunded
	refundedEarlier
	failed
)

const (
	// batchSize is small enough for a node to read the charges from a slow disk within its timeout.
	batchSize = 100
	// concurrency is how many batches are in progress, and how many requests replace a batch.
	concurrency = 8
)

// askAll refunds events, or makes their dry runs. It stops at an error that isn't about one event.
func (o *command) askAll(ctx context.Context, events []*event, dryRun bool) error {
	step, report := "refunding", cli.ReportLongSteps(o.console)
	if dryRun {
		step = "checking the events"
	}
	var charges []*event
	for _, e := range events {
		if e.Topic == o.to {
			e.state = negative
			continue
		}
		charges = append(charges, e)
	}
	var mu sync.Mutex // guards done and report
	done := uint64(0)
	o.noteDone = func() {
		mu.Lock()
		defer mu.Unlock()
		report(step, done, uint64(len(charges)))
		done++
	}
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(concurrency)
	for batch := range slices.Chunk(charges, batchSize) {
		if ctx.Err() != nil {
			return cmp.Or(asking.Wait(), context.Cause(ctx))
		}
		asking.Go(func() error { return o.askBatch(ctx, batch, dryRun) })
	}
	return asking.Wait()
}

// askBatch sends one batch, and sets the states of its events.
func (o *command) askBatch(ctx context.Context, events []*event, dryRun bool) error {
	batch := oncelog.RefundBatch{To: o.namedTo, DryRun: dryRun}
	for _, e := range events {
		batch.Keys = append(batch.Keys, e.Key)
	}
	results, err := send(ctx, o, o.log.RefundBatch, batch)
	// A token with a rate can't take a batch. And only single requests show which events an error concerns.
	if oncelog.ConcernsOneRefund(err) {
		return o.askEach(ctx, events, batch)
	}
	if err != nil {
		return fmt.Errorf("event %d: %w", events[0].id, err)
	}
	for i, e := range events {
		if err := o.setState(e, results[i].Receipt, results[i].Err, dryRun); err != nil {
			return err
		}
	}
	return nil
}

// askEach is askBatch with a request for each event.
func (o *command) askEach(ctx context.Context, events []*event, batch oncelog.RefundBatch) error {
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(concurrency)
	for i, e := range events {
		asking.Go(func() error {
			receipt, err := send(ctx, o, o.log.Refund, batch.At(i))
			return o.setState(e, receipt, err, batch.DryRun)
		})
	}
	return asking.Wait()
}

// send repeats a request for as long as it only has to wait for its turn. With a token's rate, that can take longer than
// the client's timeout, because the requests compete with each other.
func send[Request, Response any](
	ctx context.Context, o *command, call func(context.Context, Request) (Response, error), r Request,
) (Response, error) {
	for {
		before := o.responses.Load()
		response, err := call(ctx, r)
		switch {
		case ctx.Err() != nil:
			return response, err
		case !client.Retryable(err):
			o.responses.Add(1)
			return response, err
		case errors.Is(err, oncelog.ErrQueueFull):
			o.responses.Add(1)
		case o.responses.Load() == before:
			return response, err
		default:
			// Other requests get responses, so the timeout has only cut off the last of many attempts.
		}
	}
}

// setState records what a node has said about an event. It returns an error that isn't about this event.
func (o *command) setState(e *event, receipt oncelog.RefundReceipt, err error, dryRun bool) error {
	o.noteDone()
	e.refundID = receipt.ID
	e.amounts = oncelog.MeterTotals{}
	isNegative := errors.Is(err, oncelog.ErrNegativeCharge)
	// A correction may have kept one of its original's positive amounts. Only the user can tell it from a charge with a
	// negative margin, by naming it with --event-id.
	mayBeCorrection := receipt.Status == oncelog.Refundable && o.Query.EventID == ""
	for meter, amount := range receipt.Amounts {
		e.amounts = e.amounts.With(meter, amount)
		isNegative = isNegative || mayBeCorrection && strings.HasPrefix(amount, "-")
	}
	switch {
	case dryRun && isNegative:
		e.state = negative
	case dryRun && errors.Is(err, oncelog.ErrNoCharge):
		e.state = free
	case oncelog.ConcernsOneRefund(err):
		e.state = failed
		e.reason = err.Error()
	case err != nil:
		return fmt.Errorf("event %d: %w", e.id, err)
	case len(receipt.Warnings) > 0:
		e.state = failed
		e.reason = strings.Join(cli.NamesOf(receipt.Warnings, oncelog.Warning.String), "; ")
	case !dryRun: // A duplicate counts too, because the client may have retried.
		e.state = refunded
	case receipt.Status == oncelog.Duplicate:
		e.state = refundedEarlier
	default:
		e.state = refundable
	}
	return nil
}

// summary is the result of a run, in the format of --output json.
type summary struct {
	DryRun bool `json:"dry_run"`
	// Charges and Amounts only cover what this run refunds.
	Charges int               `json:"charges"`
	Amounts map[string]string `json:"amounts"`
	Earlier int               `json:"already_refunded"`
	Skipped int               `json:"skipped"`
	Failed  []failure         `json:"failed"`
}

type failure struct {
	ID      uint64 `json:"id"`
	Topic   string `json:"topic"`
	EventID string `json:"event_id"`
	Reason  string `json:"reason"`
}

// summarize counts the events, and adds up those in one state.
func summarize(events []*event, added state) summary {
	s := summary{Amounts: make(map[string]string), Failed: []failure{}}
	totals := make(map[string]query.Amount)
	for _, e := range events {
		switch e.state {
		case added:
			s.Charges++
			for meter, text := range e.amounts.All() {
				amount, _ := query.ParseSum([]byte(text)) // A node only sends decimals.
				totals[meter] = totals[meter].Plus(amount)
			}
		case refundedEarlier:
			s.Earlier++
		case failed:
			s.Failed = append(s.Failed, failure{e.id, e.Topic, e.EventID, e.reason})
		default:
			s.Skipped++
		}
	}
	for meter, total := range totals {
		s.Amounts[meter] = total.String()
	}
	return s
}
