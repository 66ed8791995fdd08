package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// These checks look at one row of a meter. Too many requests overlap there to search for an order, but
// there is no need to: the ids give the order of the stored events, and so each total that the row has
// ever had. The times of a request tell which of these totals it can have met.

// spending is what an operation has to do with a meter's row. It's zero for all other operations.
type spending struct {
	row string
	// amount is the same in all attempts with one key. limit is noLimit if the attempt has none.
	amount, limit int
	// total is the row's total in the response, if hasTotal is set.
	total    int
	hasTotal bool
}

// noLimit is the limit of an attempt that has none.
const noLimit = math.MaxInt

// fits is the rule for limits.
func (s spending) fits(total int) bool { return s.amount <= 0 || total+s.amount <= s.limit }

// String continues the description of an operation.
func (s spending) String() (text string) {
	if s.row != "" {
		text = "; row " + s.row
	}
	if s.amount != 0 {
		text += fmt.Sprint(", amount ", s.amount)
	}
	if s.amount != 0 && s.limit != noLimit {
		text += fmt.Sprint(", limit ", s.limit)
	}
	if s.hasTotal {
		text += fmt.Sprint(", total ", s.total)
	}
	return text
}

// charge contains what a history shows about one key.
type charge struct {
	attempts []operation
	// id is 0 unless the event is stored.
	id        uint64
	isRefused bool
	// sent is the time of the first request, and settled of the first response that shows the outcome.
	sent, settled time.Duration
}

// note adds what a response shows about the outcome.
func (c *charge) note(o *operation) {
	if o.id != 0 || o.outcome == outcomeRefused {
		c.id, c.settled = max(c.id, o.id), min(c.settled, o.back)
		c.isRefused = c.isRefused || o.outcome == outcomeRefused
	}
}

// wasDecidedBy reports whether one of the attempts that can have come first explains the outcome.
func (c *charge) wasDecidedBy(explains func(operation) bool) bool {
	return slices.ContainsFunc(c.attempts, func(o operation) bool {
		return o.outcome != outcomeDuplicate && o.call <= c.settled && explains(o)
	})
}

// rowHistory contains what a history shows about one row.
type rowHistory struct {
	ops     []operation
	charges []*charge
	byKey   map[oncelog.Key]*charge
	// holds has the holds that were granted, or may have been.
	holds []operation
	// stored has the stored charges in the order of the log. totals[i] is the total before stored[i],
	// and the last element is the final total.
	stored []*charge
	totals []int
}

// rowsOf divides a history into rows. The history must show the id of each stored event.
func rowsOf(ops []operation) map[string]*rowHistory {
	rows, charges := make(map[string]*rowHistory), make(map[oncelog.Key]*charge)
	for _, o := range ops {
		if o.row == "" || o.outcome == outcomeNotApplied {
			continue
		}
		r := cmp.Or(rows[o.row], new(rowHistory))
		if rows[o.row], r.ops = r, append(r.ops, o); o.request != askPublish {
			continue
		}
		if charges[o.key] == nil {
			charges[o.key] = &charge{sent: o.call, settled: math.MaxInt64}
			r.charges = append(r.charges, charges[o.key])
		}
		c := charges[o.key]
		c.attempts, c.sent = append(c.attempts, o), min(c.sent, o.call)
	}
	for i := range ops { // a read may be the only response with an event's id
		if c := charges[ops[i].key]; c != nil {
			c.note(&ops[i])
		}
	}
	for _, r := range rows {
		r.addUp()
		r.byKey, r.holds = charges, slices.DeleteFunc(withBounds(r.ops), func(o operation) bool {
			return o.request != askHold || o.outcome != outcomeGranted && !o.mayHaveHeldUnseen()
		})
	}
	return rows
}

func (r *rowHistory) addUp() {
	r.stored = slices.DeleteFunc(slices.Clone(r.charges), func(c *charge) bool { return c.id == 0 })
	slices.SortFunc(r.stored, func(a, b *charge) int { return cmp.Compare(a.id, b.id) })
	r.totals = []int{0}
	for i, c := range r.stored {
		r.totals = append(r.totals, r.totals[i]+c.attempts[0].amount)
	}
}

// totalsBetween returns the totals that the row can have had between two times, once the event with an
// id was stored. They include each event that was settled before, and none that was sent afterwards.
func (r *rowHistory) totalsBetween(from, to time.Duration, id uint64) []int {
	first, last := 0, len(r.stored)
	for i, c := range r.stored {
		if c.settled < from || c.id == id {
			first = i + 1
		}
		if c.sent > to {
			last = min(last, i)
		}
	}
	return r.totals[first:max(first, last+1)]
}

// checkLimits checks that no event took its row above its limit, that no event was refused although it
// fitted, and that each total in a response was the row's total during the request. checkKeys checks that
// each key has one outcome.
func checkLimits(ops []operation) *violation {
	rows := rowsOf(ops)
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if says := rows[name].check(); says != "" {
			return &violation{says: says, ops: rows[name].ops}
		}
	}
	return nil
}

// check returns what is wrong with the row's history, or "".
func (r *rowHistory) check() string {
	for i, c := range r.stored {
		if !c.wasDecidedBy(func(o operation) bool { return o.fits(r.totals[i]) }) {
			return fmt.Sprintf("event %d takes its row to %d, above its limit", c.id, r.totals[i+1])
		}
	}
	for _, c := range r.charges {
		exceeds := func(o operation) bool {
			met, held := r.totalsBetween(o.call, c.settled, 0), r.possiblyHeld(o.call, c.settled)
			return slices.ContainsFunc(met, func(total int) bool { return !o.fits(total + held) })
		}
		if c.isRefused && !c.wasDecidedBy(exceeds) {
			return c.attempts[0].key.EventID + " is refused although it fits"
		}
	}
	for _, o := range r.ops {
		if possible := r.totalsBetween(o.call, o.back, o.id); o.hasTotal && !slices.Contains(possible, o.total) {
			return fmt.Sprintf("the total is none of %v in %s", possible, o)
		}
	}
	return ""
}

// spend returns an attempt to add an amount to a row.
func spend(call, back int, answer outcome, key string, id uint64, amount, limit int) operation {
	o := at(call, back, askPublish, answer, key, id)
	o.spending = spending{row: "acme", amount: amount, limit: limit}
	return o
}

// showing returns the same operation with a total in its response.
func (o operation) showing(total int) operation {
	o.row, o.total, o.hasTotal = "acme", total, true
	return o
}

func readTotal(call, back, total int) operation {
	return at(call, back, askTotal, outcomeTotal, "", 0).showing(total)
}

// Each history continues after a first event that spends 6 between the seconds 2 and 4.
func TestHistoriesWithLimits(t *testing.T) {
	t.Parallel()
	const stored, duplicate, refused, unknown = outcomeStored, outcomeDuplicate, outcomeRefused, outcomeUnknown
	for name, c := range map[string]struct {
		says string
		ops  []operation
	}{
		"the limit is reached": {"", []operation{spend(5, 6, stored, "b", 2, 4, 10).showing(10), readTotal(7, 8, 10)}},
		"the loser of a race":  {"", []operation{spend(1, 3, refused, "b", 0, 5, 10).showing(6)}},
		"a refund always fits": {"", []operation{spend(5, 6, stored, "b", 2, -1, 0)}},
		"a refund overtakes a refusal's response": {"", []operation{
			spend(5, 9, refused, "b", 0, 5, 10), spend(6, 7, stored, "c", 2, -6, 10),
		}},
		"a lost refusal is repeated after a refund": {"", []operation{
			spend(5, 6, unknown, "b", 0, 5, 10), spend(7, 8, stored, "c", 2, -6, 10),
			spend(9, 10, refused, "b", 0, 5, noLimit),
		}},
		"an event that only a read shows": {"", []operation{
			spend(5, 6, unknown, "b", 0, 4, 10), spend(7, 8, refused, "c", 0, 1, 10),
			at(9, 10, askRead, outcomeFound, "b", 2),
		}},

		"both win a race": {"takes its row to 11", []operation{spend(2, 4, stored, "b", 2, 5, 10)}},
		"an unknown outcome exceeds the limit": {"takes its row to 11", []operation{
			spend(5, 6, unknown, "b", 0, 5, 10), spend(7, 8, duplicate, "b", 2, 5, noLimit),
		}},
		"refused at the limit":      {"although it fits", []operation{spend(5, 6, refused, "b", 0, 4, 10)}},
		"refused for a later event": {"although it fits", []operation{spend(0, 1, refused, "b", 0, 5, 10)}},
		"refused after a refund": {"although it fits", []operation{
			spend(5, 6, stored, "b", 2, -6, 10), spend(7, 8, refused, "c", 0, 5, 10),
		}},
		"refused for an event that isn't stored": {"although it fits", []operation{
			spend(5, 6, unknown, "b", 0, 4, 10), spend(7, 8, refused, "c", 0, 1, 10),
		}},
		"stored after a refusal": {"t/b", []operation{
			spend(5, 6, refused, "b", 0, 5, 10), spend(7, 8, stored, "b", 2, 5, noLimit),
		}},
		"refused after it was stored": {"t/a", []operation{spend(5, 6, refused, "a", 0, 6, 10)}},
		"a refusal counts as received": {"2 received of 1 sent", []operation{
			spend(5, 6, refused, "b", 0, 5, 10), counts(7, 8, "n1", oncelog.Stale, 5, 2, 1),
		}},
		"a duplicate is counted":    {"none of [6]", []operation{spend(5, 6, duplicate, "a", 1, 6, 10).showing(12)}},
		"a total without its event": {"none of [7]", []operation{spend(5, 6, stored, "b", 2, 1, 10).showing(6)}},
		"a stale total":             {"none of [6]", []operation{readTotal(5, 6, 0)}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broken := checkHistory(append(c.ops, spend(2, 4, stored, "a", 1, 6, 10).showing(6)))
			if c.says == "" {
				require.Nil(t, broken)
				return
			}
			require.NotNil(t, broken)
			require.ErrorContains(t, broken, c.says)
		})
	}
}
