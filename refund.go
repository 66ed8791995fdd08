package oncelog

import (
	"cmp"
	"errors"
)

// DefaultRefundTopic replaces an empty [Refund.To].
const DefaultRefundTopic = "refund"

// Refund takes back what a stored event has charged, and is safe to repeat.
//
// It publishes one event to the topic To, with the original's timestamp and source. In each meter that counts To, the
// original's group loses exactly what the original has added to its sums. Counts and other functions see one more event.
// A refund ignores a meter without grants if that meter only counts To, or excludes it with the condition topic!=To.
//
// A refund can fail like a publication or a meter's read. It can also fail with these errors, and then stores nothing:
//   - [ErrNotFound] if the original was never stored, and [ErrTrimmed] or [ErrErased] if it's gone.
//   - [ErrNoCharge] or [ErrNegativeCharge] if there is nothing to take back.
//   - [ErrInvalid] if no event can undo the charge. The error names the meter.
type Refund struct {
	// Key identifies the original.
	Key
	// To is the refund's topic, which must differ from the original's. If it's empty, the refund fails with [ErrInvalid]
	// instead of leaving the charge in a balance that lacks [DefaultRefundTopic].
	To string
	// DryRun stores nothing. The status is then [Refundable] instead of [Stored].
	DryRun bool
}

// Validate returns a [*ValidationError] that lists what is wrong with the names, or nil.
func (r *Refund) Validate() error {
	var f faults
	to := cmp.Or(r.To, DefaultRefundTopic)
	f.add("/topic", nameFault(r.Topic))
	f.add("/event_id", nameFault(r.EventID))
	f.add("/to", nameFault(to))
	f.check(to != r.Topic, "/to", "is %.100q, like the original's topic; refunds need a topic of their own", to)
	return f.err("refund")
}

// RefundReceipt describes the event that refunds another one.
type RefundReceipt struct {
	// Key and ID are those of the refund. A [Duplicate] may be in another topic than [Refund.To]. ID is 0 if the
	// status is [Refundable].
	Key
	ID     uint64
	Status Status
	// Amounts has what each meter's [Meter.Sum] loses, in its shortest plain decimal form, unless that is 0. It's nil if
	// the refund was removed or erased.
	Amounts map[string]string
	// Warnings has a [WarnRefundDiffers] for each reason why the stored refund may not undo the charge.
	Warnings []Warning
	// StillCharged names the balances that keep the charge, because they lack the topic [Refund.To]. It leaves out
	// balances that the caller may not read, and is nil if the original is gone.
	StillCharged []string
	// Erased means that the status is [Duplicate], and that the earlier refund was erased. It says nothing about the original.
	Erased bool
}

// A [Refund] fails with one of these errors if its original isn't a charge.
var (
	// ErrNoCharge means that no meter would lose anything. The error's text names each balance that has counted the
	// event, but lacks the refund's topic.
	ErrNoCharge = errors.New("the event has charged nothing")
	// ErrNegativeCharge means that the event is itself a refund or a correction.
	ErrNegativeCharge = errors.New("the event has a negative amount")
)
