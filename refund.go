package oncelog

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"regexp"
	"slices"
	"strings"
)

// DefaultRefundTopic replaces an empty [Refund.To].
const DefaultRefundTopic = "refund"

// RefundIDs returns each event_id that a node recognizes as the refund of an event. A node's own refunds have the first,
// which is the only one that depends on the charge's topic. They must never change, or an event could be refunded twice.
func RefundIDs(charge Key) []string {
	own := sha256.Sum256([]byte(charge.Topic + "\n" + charge.EventID))
	return []string{hex.EncodeToString(own[:]), "/refund/" + charge.EventID, charge.EventID + "/cancel"}
}

// topicWord matches each word of a name such as usage.refund, sms-Refunds or RefundIssued.
var topicWord = regexp.MustCompile(`\p{Lu}?\p{Ll}+|\p{Lu}+`)

// IsRefundTopic reports whether a topic's name has the whole word "refund" or "refunds". A token that may publish to such
// a topic can create credit there, even if it may not publish a balance's grants.
func IsRefundTopic(topic string) bool {
	return slices.ContainsFunc(topicWord.FindAllString(topic, -1), func(word string) bool {
		return strings.EqualFold(word, "refund") || strings.EqualFold(word, "refunds")
	})
}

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

// MaxBatchRefunds is the most keys that a [RefundBatch] can have.
const MaxBatchRefunds = 1000

// RefundBatch has several refunds, which differ only in their originals. They share one topic, because two refunds of
// the same original to different topics would both seem to be the first.
type RefundBatch struct {
	// Keys identifies the originals. A key that isn't valid only fails its own refund.
	Keys []Key
	// To and DryRun are those of each [Refund].
	To     string
	DryRun bool
}

// At returns the refund of the original Keys[i].
func (b *RefundBatch) At(i int) Refund { return Refund{Key: b.Keys[i], To: b.To, DryRun: b.DryRun} }

// Validate returns a [*ValidationError] if To or the number of keys is wrong, or nil.
func (b *RefundBatch) Validate() error {
	var f faults
	f.check(len(b.Keys) > 0 && len(b.Keys) <= MaxBatchRefunds, "/events", "must have from 1 to %d elements", MaxBatchRefunds)
	f.add("/to", nameFault(cmp.Or(b.To, DefaultRefundTopic)))
	return f.err("batch of refunds")
}

// RefundResult is the outcome of one refund in a [RefundBatch]: a receipt, or an error for which [ConcernsOneRefund] is true.
type RefundResult struct {
	Receipt RefundReceipt
	Err     error
}

// ConcernsOneRefund reports whether a refund has failed because of its original, so that other refunds can still succeed.
func ConcernsOneRefund(err error) bool {
	own := []error{ErrInvalid, ErrNoCharge, ErrNegativeCharge, ErrNotFound, ErrTrimmed, ErrErased, ErrTooLarge}
	return slices.ContainsFunc(own, func(kind error) bool { return errors.Is(err, kind) })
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
