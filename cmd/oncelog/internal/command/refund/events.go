package refund

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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

// concurrency is how many requests are in progress, so that many refunds share one sync.
const concurrency = 64

// askAll refunds events, or makes their dry runs. It stops at an error that isn't about one event.
func (o *command) askAll(ctx context.Context, events []*event, dryRun bool) error {
	step, report := "refunding", cli.ReportLongSteps(o.console)
	if dryRun {
		step = "checking the events"
	}
	asking, ctx := errgroup.WithContext(ctx)
	asking.SetLimit(concurrency)
	for i, e := range events {
		if ctx.Err() != nil {
			return cmp.Or(asking.Wait(), context.Cause(ctx))
		}
		report(step, uint64(i), uint64(len(events)))
		asking.Go(func() error { return o.ask(ctx, e, dryRun) })
	}
	return asking.Wait()
}

// ownErrors has the errors that only concern one event.
var ownErrors = []error{
	oncelog.ErrInvalid, oncelog.ErrNoCharge, oncelog.ErrNegativeCharge, oncelog.ErrNotFound, oncelog.ErrTrimmed,
	oncelog.ErrErased, oncelog.ErrTooLarge,
}

func isOwnError(err error) bool {
	return slices.ContainsFunc(ownErrors, func(own error) bool { return errors.Is(err, own) })
}

// send repeats a request for as long as it only has to wait for its turn. With a token's rate, that can take longer than
// the client's timeout, because the requests compete with each other.
func (o *command) send(ctx context.Context, r oncelog.Refund) (oncelog.RefundReceipt, error) {
	for {
		before := o.responses.Load()
		receipt, err := o.log.Refund(ctx, r)
		switch {
		case ctx.Err() != nil:
			return receipt, err
		case !client.Retryable(err):
			o.responses.Add(1)
			return receipt, err
		case errors.Is(err, oncelog.ErrQueueFull):
			o.responses.Add(1)
		case o.responses.Load() == before:
			return receipt, err
		default:
			// Other requests get responses, so the timeout has only cut off the last of many attempts.
		}
	}
}

// ask sends one request, and sets the event's state.
func (o *command) ask(ctx context.Context, e *event, dryRun bool) error {
	if e.Topic == o.to {
		e.state = negative
		return nil
	}
	receipt, err := o.send(ctx, oncelog.Refund{Key: e.Key, To: o.namedTo, DryRun: dryRun})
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
	case isOwnError(err):
		e.state = failed
		e.reason = err.Error()
	case err != nil:
		return fmt.Errorf("event %d: %w", e.id, err)
	// A node of the last release doesn't reject such a refund itself.
	case receipt.Status == oncelog.Refundable && len(receipt.StillCharged) > 0 && o.namedTo == "":
		e.state = failed
		e.reason = fmt.Sprintf(`the balance %s would keep the charge; add the topic %q with "oncelog meter change", or name --to`,
			receipt.StillCharged[0], o.to)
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
