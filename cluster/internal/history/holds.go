package history

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
)

// A history doesn't show when a hold expires, or whether a request without a response took effect. So these
// checks work with two bounds: what was surely held, and what may have been held. keyModel checks who had
// each key, and checkHolds checks the amounts in each row.

// Holding is the part of an operation that concerns holds. Its row, amount and limit are in its Spending.
type Holding struct {
	Holder string
	TTL    time.Duration
	// Held is what the response shows as held in the row, if HasHeld is set.
	Held    int
	HasHeld bool

	// withBounds derives the remaining fields from the rest of the history.

	// until is the earliest time at which a granted hold can have expired or been released.
	until time.Duration
	// gone is when a hold was known to be released, or known not to be granted.
	gone time.Duration
	// contested means that another holder may have the key without knowing it.
	contested bool
}

// Never is later than all times in a history.
const Never = time.Duration(math.MaxInt64)

// String continues the description of an operation.
func (h Holding) String() (text string) {
	if h.HasHeld {
		text = fmt.Sprint(", held ", h.Held)
	}
	if h.Holder != "" {
		text += "; holder " + h.Holder
	}
	if h.TTL != 0 {
		text += fmt.Sprint(", ttl ", h.TTL)
	}
	return text
}

// withBounds returns a copy of the operations of a key or a row, with the derived fields of each hold.
func withBounds(ops []Operation) []Operation {
	ops = slices.Clone(ops)
	for i := range ops {
		if ops[i].Request == AskHold {
			ops[i].deriveBounds(ops)
		}
	}
	return ops
}

func (o *Operation) deriveBounds(ops []Operation) {
	// The TTL starts when the hold is decided, which is after its request was sent.
	o.until, o.gone = o.Call+o.TTL, o.knownAbsent()
	for i := range ops {
		other := &ops[i]
		isLost, isOwn := other.Outcome == Unknown, other.Holder == o.Holder
		switch {
		case other.Key != o.Key:
		case other.Request == AskHold:
			o.contested = o.contested || !isOwn && other.mayHaveHeldUnseen() &&
				other.Call <= o.Back && other.knownAbsent() >= o.Call
		case other.Request != AskRelease || !isOwn:
		case isLost: // it can take effect at any later time
			o.until = min(o.until, other.Call)
		case other.Back >= o.Call:
			o.until = min(o.until, other.Call)
			if o.Outcome == Granted && other.Call > o.Back {
				o.gone = min(o.gone, other.Back)
			}
		}
	}
}

// mayHaveHeldUnseen reports whether a hold may have been granted at a time that its response omits. If a
// node resends a hold to the leader, the response shows only the last decision. By then, the hold from the
// first decision may have expired, or its event may have been published.
func (o *Operation) mayHaveHeldUnseen() bool {
	if o.Outcome == Granted || o.Outcome == NoRoom || o.Outcome == Taken {
		return o.Back-o.Call >= o.TTL
	}
	return o.Outcome == Unknown || o.Outcome == Paid || o.Outcome == Refused
}

// knownAbsent returns the time of the response if it shows that the hold isn't open.
func (o *Operation) knownAbsent() time.Duration {
	if o.Outcome == Granted || o.Outcome == Unknown {
		return Never
	}
	return o.Back
}

// afterHold is [keyState.after] for a hold that was granted, or met another holder or its limit.
func (s keyState) afterHold(o Operation) (bool, keyState) {
	if s.present || s.refused {
		return false, s
	}
	isOthers := s.holder != "" && s.holder != o.Holder
	if o.Outcome == Taken {
		return isOthers || o.contested, s
	}
	if isOthers && o.Back < s.until {
		return false, s
	}
	if isOthers {
		s = keyState{}
	}
	if o.Outcome == Granted {
		s.holder, s.until = o.Holder, max(s.until, o.until)
	}
	return true, s
}

// checkHolds checks that no row granted more than its limit, that no hold was refused although it fitted,
// and that each response shows what was held in its row.
func checkHolds(ops []Operation) *Violation {
	rows := Rows(ops)
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if says := rows[name].checkHolds(); says != "" {
			return &Violation{says: says, ops: rows[name].ops}
		}
	}
	return nil
}

// checkHolds returns what is wrong with the row's holds, or "".
func (r *Row) checkHolds() string {
	limit := 0
	for _, o := range r.ops {
		if o.Limit != NoLimit {
			limit = max(limit, o.Limit)
		}
	}
	for _, o := range r.ops {
		// Only the spenders' rows have refunds, which promisedAt doesn't allow for. Those have no holds.
		if len(r.Holds) > 0 && (o.Outcome == Granted || o.Outcome == Stored) {
			if promised := r.promisedAt(o.Back); promised > limit {
				return fmt.Sprintf("%d are held or were settled within their holds, above the limit of %d, after %s",
					promised, limit, o)
			}
		}
		if says := r.checkHeld(o); says != "" {
			return fmt.Sprintf("%s in %s", says, o)
		}
	}
	return ""
}

// checkHeld compares the held sum in a response with the history, and with the decision.
func (r *Row) checkHeld(o Operation) string {
	if !o.HasHeld {
		return ""
	}
	least, most := r.surelyHeld(o.Call, o.Back), r.possiblyHeld(o.Call, o.Back)
	left := o.Limit - o.Total - o.Held
	// A repetition that raises nothing is granted even if a settlement has taken the row above its limit.
	// It may also come from a node that resends the hold.
	isOvertaken := slices.ContainsFunc(r.totalsBetween(o.Call, o.Back, 0), func(total int) bool { return total < o.Total })
	mayRepeat := isOvertaken || slices.ContainsFunc(r.Holds, func(h Operation) bool {
		return h.Key == o.Key && h.Holder == o.Holder && h.Call != o.Call && h.Call <= o.Back && h.Amount >= o.Amount
	})
	switch {
	case o.Held < least || o.Held > most:
		return fmt.Sprintf("the held sum isn't between %d and %d", least, most)
	case o.Outcome == Granted && left < 0 && o.Amount > 0 && !mayRepeat:
		return "a hold is granted although it doesn't fit"
	case o.Outcome == NoRoom && r.increaseOf(o).fits(o.Total+o.Held):
		return "a hold is refused although it fits"
	}
	return ""
}

// increaseOf returns the most room that a hold can have needed. What its holder surely had is already part of the held sum.
func (r *Row) increaseOf(o Operation) Spending {
	increase := o.Spending
	increase.Amount -= r.sumOfHolds(func(h *Operation, c *Charge) int {
		if h.Key == o.Key && h.Holder == o.Holder && h.isSurelyOpen(o.Call, o.Back, c) {
			return h.Amount
		}
		return 0
	})
	return increase
}

// sumOfHolds adds up the largest amount that a function returns for the holds of each key. Its charge is nil
// unless the key was published.
func (r *Row) sumOfHolds(amountOf func(h *Operation, c *Charge) int) (sum int) {
	largest := make(map[oncelog.Key]int)
	for i := range r.Holds {
		h := &r.Holds[i]
		if more := amountOf(h, r.ByKey[h.Key]) - largest[h.Key]; more > 0 {
			largest[h.Key] += more
			sum += more
		}
	}
	return sum
}

// surelyHeld returns what the row must have held all the time between two times.
func (r *Row) surelyHeld(from, to time.Duration) int {
	return r.sumOfHolds(func(h *Operation, c *Charge) int {
		if h.isSurelyOpen(from, to, c) {
			return h.Amount
		}
		return 0
	})
}

// isSurelyOpen reports whether a hold must have been open all the time between two times.
func (o *Operation) isSurelyOpen(from, to time.Duration, c *Charge) bool {
	return o.Outcome == Granted && o.Back < from && to < o.until && (c == nil || to < c.sent)
}

// possiblyHeld returns the most that the row can have held at any moment between two times.
func (r *Row) possiblyHeld(from, to time.Duration) int {
	return r.sumOfHolds(func(h *Operation, c *Charge) int {
		if h.Call <= to && h.MayBeOpen(from, c) {
			return h.Amount
		}
		return 0
	})
}

// MayBeOpen reports whether a hold wasn't surely released or settled by a time. Its TTL proves nothing,
// because the log's own time stands still while there is no leader.
func (o *Operation) MayBeOpen(at time.Duration, c *Charge) bool {
	return o.gone >= at && (c == nil || c.settled >= at)
}

// promisedAt returns the least that the row's limit had to cover at a time: the open holds, the settlements
// as far as their holds covered them, and the events with a limit. A settlement that is late or above its
// estimate is stored regardless of the limit.
func (r *Row) promisedAt(at time.Duration) int {
	wasLimited := func(c *Charge) bool {
		return c.ID != 0 && c.settled <= at && !c.wasDecidedBy(func(o Operation) bool { return o.Limit == NoLimit })
	}
	promised := r.sumOfHolds(func(h *Operation, c *Charge) int {
		isPublished := c != nil && c.sent <= at
		switch {
		case h.Outcome != Granted || h.Back > at:
		case !isPublished && at < h.until:
			return h.Amount
		case isPublished && c.ID != 0 && min(at, c.settled) < h.until && !wasLimited(c):
			return min(h.Amount, c.attempts[0].Amount)
		}
		return 0
	})
	for _, c := range r.Stored {
		if wasLimited(c) {
			promised += c.attempts[0].Amount
		}
	}
	return promised
}
