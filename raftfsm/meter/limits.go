package meter

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// Limit is one of an event's limits.
type Limit struct {
	// Meter is the number of the meter.
	Meter uint32
	Most  eval.Amount
	// OnBalance means that the outcome will have a third figure for this limit. It isn't part of [Limits].
	OnBalance bool
}

// Limits contains the limits of a batch's events, one event after the other. Each event has the number
// of its limits as a u8. Each limit is the meter's number as a u32, followed by the length of a number
// as a u8 and the number as text. An event's limits are sorted by their meters' names.
type Limits []byte

// MaxTotalBytes is the most that one total adds to the outcome of an event with limits.
const MaxTotalBytes = 104

// Append appends the limits of the next event.
func (l Limits) Append(limits []Limit) Limits {
	l = append(l, byte(len(limits)))
	for _, limit := range limits {
		text := limit.Most.String()
		l = append(append(binary.BigEndian.AppendUint32(l, limit.Meter), byte(len(text))), text...)
	}
	return l
}

var errLimits = errors.New("the limits of an event are cut off")

// Next appends the limits of the first event to dst, and returns those of the other events.
func (l Limits) Next(dst []Limit) (limits []Limit, rest Limits, err error) {
	if len(l) == 0 {
		return nil, nil, errLimits
	}
	if l[0] > oncelog.MaxLimits {
		return nil, nil, fmt.Errorf("an event with %d limits", l[0])
	}
	const header = numberBytes + 1
	rest = l[1:]
	for range l[0] {
		if len(rest) < header || len(rest) < header+int(rest[numberBytes]) {
			return nil, nil, errLimits
		}
		end := header + int(rest[numberBytes])
		most, ok := eval.ParseAmount(rest[header:end])
		if !ok {
			return nil, nil, errors.New("a limit that isn't a number")
		}
		dst = append(dst, Limit{Meter: binary.BigEndian.Uint32(rest), Most: most})
		rest = rest[end:]
	}
	return dst, rest, nil
}

// Check returns an error unless l has exactly one entry for each event.
func (l Limits) Check(events int) (err error) {
	var buffer [oncelog.MaxLimits]Limit
	for range events {
		if _, l, err = l.Next(buffer[:0]); err != nil {
			return err
		}
	}
	if len(l) > 0 {
		return fmt.Errorf("%d bytes after the limits of %d events", len(l), events)
	}
	return nil
}

// IsMeasured reports whether a limit can apply to an event with this reading. An event without a field
// to group by would share one row with all other such events, and one without an amount would be
// free.
func IsMeasured(r *eval.Reading) bool {
	return r.HasAmount && r.Missing == eval.NoField && r.Overlong == eval.NoField
}

// Reason is why an event was refused, which the store keeps with its key, or why a hold wasn't granted.
type Reason uint8

const (
	// OverLimit means that the event would have taken its row above the limit.
	OverLimit Reason = 1
	// Unmeasured means that the meter couldn't measure the event, because it had been removed or changed.
	Unmeasured Reason = 2
	// Expired means that the meter no longer kept the window of the event or hold.
	Expired Reason = 8
)

// TooOld means that the key of an event or a hold is unknown, but may have expired. It leaves no key.
const TooOld Reason = 9

// A hold that isn't granted leaves no key, so the store keeps none of these reasons.
const (
	// NoRoom means that the hold doesn't fit next to a row's total and the other holds.
	NoRoom Reason = 3
	// NotHoldable is like Unmeasured, and also means a negative amount.
	NotHoldable Reason = 4
	// OtherHolder means that another holder has the key.
	OtherHolder Reason = 5
	// OtherRows means that the holder's hold with this key has other rows.
	OtherRows Reason = 6
	// TooManyHolds means that [MaxHolds] are open.
	TooManyHolds Reason = 7
)
