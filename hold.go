package oncelog

import (
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"time"
)

// These limits apply to holds.
const (
	// MaxHolderBytes is the maximum length of [Hold.Holder].
	MaxHolderBytes = 64
	// MinHoldTTL and MaxHoldTTL limit [Hold.TTL], and DefaultHoldTTL replaces 0.
	MinHoldTTL     = time.Second
	MaxHoldTTL     = 24 * time.Hour
	DefaultHoldTTL = 5 * time.Minute
	// MaxHolds is how many holds can be open in a cluster. It's part of the log's format.
	MaxHolds = 500_000
	// MaxBatchHolds is the maximum number of holds in one request.
	MaxBatchHolds = 1000
)

// Hold is an event that hasn't happened yet. It reserves the event's amount in the row of each meter that
// the event's Limits name, and isn't stored. It ends when an event with its key is published, when its
// holder releases it, or when its time is up.
//
// Repeating a hold is safe. Each amount and the time of expiry become the larger of the old and the new
// one, so a long job renews or raises its hold by placing it again.
type Hold struct {
	// Event has the estimate in its payload. It must have Limits.
	Event
	// Holder names this attempt at the work. A key has one holder at a time. Keep it for retries, but choose
	// a new one after a release: a delayed copy of the release would end the new hold.
	Holder string
	// TTL is how long the hold lasts. 0 means [DefaultHoldTTL].
	TTL time.Duration
}

// NewHold returns a hold on an event, with these limits and a random holder.
func NewHold(estimate Event, limits Limits) Hold {
	estimate.Limits = limits
	return Hold{Event: estimate, Holder: rand.Text()}
}

// Settlement returns the event that ends the hold, with a payload as for [NewEvent]. It has the hold's key
// and timestamp, so it counts in the same window. It has no limits, because the work has been done.
func (h *Hold) Settlement(payload any) (Event, error) {
	e := h.Event
	text, err := encodePayload(payload)
	e.Payload = text
	e.Limits = nil
	return e, err
}

// Validate is like [Event.Validate], and also checks the holder and the TTL.
func (h *Hold) Validate() error {
	var f faults
	err := h.Event.Validate()
	if invalid, ok := errors.AsType[*ValidationError](err); ok {
		f = invalid.Fields
	} else if err != nil {
		return err
	}
	f.add("/holder", holderFault(h.Holder))
	f.check(h.TTL == 0 || h.TTL >= MinHoldTTL && h.TTL <= MaxHoldTTL, "/ttl", "must be from 1 second to 24 hours")
	return f.err("hold")
}

// CheckHolder returns a [*ValidationError] unless a text can be a [Hold.Holder].
func CheckHolder(holder string) error {
	var f faults
	f.add("/holder", holderFault(holder))
	return f.err("hold")
}

func holderFault(holder string) string {
	if len(holder) > MaxHolderBytes {
		return fmt.Sprintf("is %d bytes long; at most %d are allowed", len(holder), MaxHolderBytes)
	}
	return nameFault(holder)
}

// HoldReceipt acknowledges a hold. A majority of the nodes has the hold on disk, so its holder may do the work.
type HoldReceipt struct {
	Key
	// Totals has the total of the hold's row for each of its limits. It never includes holds.
	Totals MeterTotals
	// Left has each limit minus that total, and minus all that is held in the row, including this hold. For
	// a meter with [Meter.Grants], it's the room that remains.
	Left MeterTotals
	// WindowEnds is described at [Receipt.WindowEnds].
	WindowEnds MeterTimes
}

// A hold that isn't granted fails with [ErrOverLimit], or with one of these errors. Don't do the work then.
var (
	// ErrAlreadyStored means that the hold's event is stored: the work is done and paid for. The error is
	// an [*AlreadyStoredError].
	ErrAlreadyStored = errors.New("the event is already stored")
	// ErrAlreadyHeld means that another holder has the key: the same request is being served elsewhere.
	// The error is an [*AlreadyHeldError].
	ErrAlreadyHeld = errors.New("another holder has this key")
	// ErrOtherRows means that the holder already has a hold with this key, but for other rows.
	ErrOtherRows = errors.New("the holder has this key for other rows: " +
		"repeat a hold with its first timestamp, groups and meters, or release it and use a new holder")
	// ErrTooManyHolds means that [MaxHolds] are open. Retry later.
	ErrTooManyHolds = errors.New("500,000 holds are open, which is the most: retry later, and release unused holds")
)

// AlreadyStoredError names the stored event that has a hold's key. It matches [ErrAlreadyStored].
type AlreadyStoredError struct {
	Key
	// ID is the position of the stored event.
	ID uint64
	// Erased means that the stored event was erased; see [Receipt.Erased].
	Erased bool
}

// Error names the position of the stored event.
func (e *AlreadyStoredError) Error() string {
	if e.Erased {
		return fmt.Sprintf("%v at position %d, and was erased, so its work is done; don't repeat it", ErrAlreadyStored, e.ID)
	}
	return fmt.Sprintf("%v at position %d, so its work is done; don't repeat it", ErrAlreadyStored, e.ID)
}

// Is makes an AlreadyStoredError match [ErrAlreadyStored].
func (e *AlreadyStoredError) Is(target error) bool { return target == ErrAlreadyStored }

// AlreadyHeldError describes the hold that has another holder. It matches [ErrAlreadyHeld].
type AlreadyHeldError struct {
	Key
	// ExpiresIn is how long that hold lasts unless it's renewed, rounded up to seconds.
	ExpiresIn time.Duration
}

// Error says when the other hold expires.
func (e *AlreadyHeldError) Error() string {
	return fmt.Sprintf("%v, so the same request is being served elsewhere; that hold expires in %.0f s",
		ErrAlreadyHeld, math.Ceil(e.ExpiresIn.Seconds()))
}

// Is makes an AlreadyHeldError match [ErrAlreadyHeld].
func (e *AlreadyHeldError) Is(target error) bool { return target == ErrAlreadyHeld }
