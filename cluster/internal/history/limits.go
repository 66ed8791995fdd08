package history

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/oncelog/oncelog"
)

// These checks look at one row of a meter. Too many requests overlap there to search for an order, but
// there is no need to: the ids give the order of the stored events, and so each total that the row has
// ever had. The times of a request determine which of these totals it may have seen.

// Spending describes an operation on a meter's row. It's zero for all other operations.
type Spending struct {
	Row string
	// Amount is the same in all attempts with one key. Limit is NoLimit if the attempt has none.
	Amount, Limit int
	// Total is the row's total in the response, if HasTotal is set.
	Total    int
	HasTotal bool
}

// NoLimit is the limit of an attempt that has none.
const NoLimit = math.MaxInt

// fits is the rule for limits.
func (s Spending) fits(total int) bool { return s.Amount <= 0 || total+s.Amount <= s.Limit }

// String continues the description of an operation.
func (s Spending) String() (text string) {
	if s.Row != "" {
		text = "; row " + s.Row
	}
	if s.Amount != 0 {
		text += fmt.Sprint(", amount ", s.Amount)
	}
	if s.Amount != 0 && s.Limit != NoLimit {
		text += fmt.Sprint(", limit ", s.Limit)
	}
	if s.HasTotal {
		text += fmt.Sprint(", total ", s.Total)
	}
	return text
}

// Charge contains what a history shows about one key.
type Charge struct {
	attempts []Operation
	// ID is 0 unless the event is stored.
	ID        uint64
	IsRefused bool
	// sent is the time of the first request, and settled of the first response that shows the outcome.
	sent, settled time.Duration
}

// note adds what a response shows about the outcome.
func (c *Charge) note(o *Operation) {
	if o.ID != 0 || o.Outcome == Refused {
		c.ID, c.settled = max(c.ID, o.ID), min(c.settled, o.Back)
		c.IsRefused = c.IsRefused || o.Outcome == Refused
	}
}

// wasDecidedBy reports whether one of the attempts that can have come first explains the outcome.
func (c *Charge) wasDecidedBy(explains func(Operation) bool) bool {
	return slices.ContainsFunc(c.attempts, func(o Operation) bool {
		return o.Outcome != Duplicate && o.Call <= c.settled && explains(o)
	})
}

// Row contains what a history shows about one row.
type Row struct {
	ops     []Operation
	Charges []*Charge
	ByKey   map[oncelog.Key]*Charge
	// Holds has the holds that were granted, or may have been.
	Holds []Operation
	// Stored has the stored charges in the order of the log. Totals[i] is the total before Stored[i],
	// and the last element is the final total.
	Stored []*Charge
	Totals []int
}

// Rows divides a history into rows. The history must show the id of each stored event.
func Rows(ops []Operation) map[string]*Row {
	rows, charges := make(map[string]*Row), make(map[oncelog.Key]*Charge)
	for _, o := range ops {
		if o.Row == "" || o.Outcome == NotApplied {
			continue
		}
		r := cmp.Or(rows[o.Row], new(Row))
		if rows[o.Row], r.ops = r, append(r.ops, o); o.Request != AskPublish {
			continue
		}
		if charges[o.Key] == nil {
			charges[o.Key] = &Charge{sent: o.Call, settled: math.MaxInt64}
			r.Charges = append(r.Charges, charges[o.Key])
		}
		c := charges[o.Key]
		c.attempts, c.sent = append(c.attempts, o), min(c.sent, o.Call)
	}
	for i := range ops { // a read may be the only response with an event's id
		if c := charges[ops[i].Key]; c != nil {
			c.note(&ops[i])
		}
	}
	for _, r := range rows {
		r.addUp()
		r.ByKey, r.Holds = charges, slices.DeleteFunc(withBounds(r.ops), func(o Operation) bool {
			return o.Request != AskHold || o.Outcome != Granted && !o.mayHaveHeldUnseen()
		})
	}
	return rows
}

func (r *Row) addUp() {
	r.Stored = slices.DeleteFunc(slices.Clone(r.Charges), func(c *Charge) bool { return c.ID == 0 })
	slices.SortFunc(r.Stored, func(a, b *Charge) int { return cmp.Compare(a.ID, b.ID) })
	r.Totals = []int{0}
	for i, c := range r.Stored {
		r.Totals = append(r.Totals, r.Totals[i]+c.attempts[0].Amount)
	}
}

// totalsBetween returns the totals that the row can have had between two times, once the event with an
// id was stored. They include each event that was settled before, and none that was sent afterwards.
func (r *Row) totalsBetween(from, to time.Duration, id uint64) []int {
	first, last := 0, len(r.Stored)
	for i, c := range r.Stored {
		if c.settled < from || c.ID == id {
			first = i + 1
		}
		if c.sent > to {
			last = min(last, i)
		}
	}
	return r.Totals[first:max(first, last+1)]
}

// checkLimits checks that no event took its row above its limit, that no event was refused although it
// fitted, and that each total in a response was the row's total during the request. checkKeys checks that
// each key has one outcome.
func checkLimits(ops []Operation) *Violation {
	rows := Rows(ops)
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if says := rows[name].check(); says != "" {
			return &Violation{says: says, ops: rows[name].ops}
		}
	}
	return nil
}

// check returns what is wrong with the row's history, or "".
func (r *Row) check() string {
	for i, c := range r.Stored {
		if !c.wasDecidedBy(func(o Operation) bool { return o.fits(r.Totals[i]) }) {
			return fmt.Sprintf("event %d takes its row to %d, above its limit", c.ID, r.Totals[i+1])
		}
	}
	for _, c := range r.Charges {
		exceeds := func(o Operation) bool {
			met, held := r.totalsBetween(o.Call, c.settled, 0), r.possiblyHeld(o.Call, c.settled)
			return slices.ContainsFunc(met, func(total int) bool { return !o.fits(total + held) })
		}
		if c.IsRefused && !c.wasDecidedBy(exceeds) {
			return c.attempts[0].Key.EventID + " is refused although it fits"
		}
	}
	for _, o := range r.ops {
		if possible := r.totalsBetween(o.Call, o.Back, o.ID); o.HasTotal && !slices.Contains(possible, o.Total) {
			return fmt.Sprintf("the total is none of %v in %s", possible, o)
		}
	}
	return ""
}
