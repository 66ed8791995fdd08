package history

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// holdBy returns a request to hold an amount for an hour, in a row whose limit is 10.
func holdBy(holder string, call, back int, answer Outcome, key string, amount int) Operation {
	o := spend(call, back, answer, key, 0, amount, 10)
	o.Request, o.Holder, o.TTL = AskHold, holder, time.Hour
	return o
}

func releaseBy(holder string, call, back int, answer Outcome, key string) Operation {
	o := spend(call, back, answer, key, 0, 0, NoLimit)
	o.Request, o.Holder = AskRelease, holder
	return o
}

// lasting returns the same hold with another TTL.
func (o Operation) lasting(seconds int) Operation {
	o.TTL = time.Duration(seconds) * time.Second
	return o
}

// showingHeld returns the same operation with a total and a held sum in its response.
func (o Operation) showingHeld(total, held int) Operation {
	o.Held, o.HasHeld = held, true
	return o.showing(total)
}

func TestHistoriesWithHolds(t *testing.T) {
	t.Parallel()
	const (
		granted, taken, noRoom, released = Granted, Taken, NoRoom, Released
		stored, refused, unknown         = Stored, Refused, Unknown
	)
	// Ann holds 6 between the seconds 2 and 4.
	ann := holdBy("ann", 2, 4, granted, "a", 6).showingHeld(0, 6)
	settled, paid := spend(5, 6, stored, "a", 1, 4, NoLimit), holdBy("bob", 7, 8, Paid, "a", 1)
	paid.ID = 1
	for name, c := range map[string]struct {
		says string
		ops  []Operation
	}{
		"the loser of a race":       {"", []Operation{ann, holdBy("bob", 1, 3, taken, "a", 1)}},
		"a hold is raised":          {"", []Operation{ann, holdBy("ann", 5, 6, granted, "a", 10).showingHeld(0, 10)}},
		"a raise exceeds the limit": {"", []Operation{ann, holdBy("ann", 5, 6, noRoom, "a", 11).showingHeld(0, 6)}},
		"a release frees the key and the amount": {"", []Operation{
			ann, releaseBy("ann", 5, 9, released, "a"), holdBy("bob", 6, 7, granted, "a", 10),
		}},
		"a lost release takes effect": {"", []Operation{
			ann, releaseBy("ann", 5, 6, unknown, "a"), holdBy("bob", 7, 8, taken, "a", 1), holdBy("bob", 9, 10, granted, "a", 9),
		}},
		"a lost hold outlives its release": {"", []Operation{
			holdBy("ann", 0, 1, unknown, "a", 6), ann, releaseBy("ann", 5, 6, released, "a"),
			holdBy("bob", 7, 8, taken, "a", 1), holdBy("bob", 9, 10, noRoom, "b", 5).showingHeld(0, 6),
		}},
		"a resent hold has expired by its second decision": {"", []Operation{
			holdBy("ann", 0, 9, taken, "a", 6).lasting(3), holdBy("bob", 1, 2, taken, "a", 1), holdBy("bob", 5, 6, granted, "a", 1),
		}},
		"a resent hold is overtaken by a settlement": {"", []Operation{
			ann, holdBy("bob", 5, 9, granted, "b", 2).showingHeld(9, 2), spend(6, 7, stored, "a", 1, 9, NoLimit),
		}},
		"a settlement frees the rest": {"", []Operation{
			ann, settled, paid, holdBy("bob", 9, 10, granted, "b", 6).showingHeld(4, 6),
		}},
		"a settlement above its estimate": {"", []Operation{ann, spend(5, 6, stored, "a", 1, 20, NoLimit)}},
		"a settlement after the expiry": {"", []Operation{
			ann.lasting(3), holdBy("bob", 5, 6, granted, "b", 10), spend(7, 8, stored, "a", 1, 6, NoLimit),
		}},
		"another holder after the expiry": {"", []Operation{ann.lasting(3), holdBy("bob", 5, 6, granted, "a", 10)}},
		"a hold refuses an event":         {"", []Operation{ann, spend(5, 6, refused, "b", 0, 5, 10)}},

		"two holders":       {"t/a", []Operation{ann, holdBy("bob", 1, 3, granted, "a", 1)}},
		"an early expiry":   {"t/a", []Operation{ann.lasting(5), holdBy("bob", 5, 6, granted, "a", 1)}},
		"held by no one":    {"t/a", []Operation{holdBy("bob", 0, 1, taken, "a", 1), ann}},
		"held by itself":    {"t/a", []Operation{ann, holdBy("ann", 5, 6, taken, "a", 6)}},
		"paid without work": {"t/a", []Operation{ann, paid}},
		"a renewal is ignored": {"t/a", []Operation{
			ann.lasting(3), holdBy("ann", 4, 5, granted, "a", 6), holdBy("bob", 8, 9, granted, "a", 1),
		}},
		"released by another holder": {"t/a", []Operation{
			ann, releaseBy("bob", 5, 6, released, "a"), holdBy("bob", 7, 8, granted, "a", 1),
		}},
		"held after its release": {"t/a", []Operation{
			ann, releaseBy("ann", 5, 6, released, "a"), holdBy("bob", 7, 8, taken, "a", 1),
		}},
		"granted after its settlement": {"t/a", []Operation{ann, settled, holdBy("ann", 7, 8, granted, "a", 6)}},
		"both win a race":              {"11 are held", []Operation{ann, holdBy("bob", 2, 4, granted, "b", 5)}},
		"an event ignores a hold":      {"11 are held", []Operation{ann, spend(5, 6, stored, "b", 1, 5, 10)}},
		"a hold ignores a settlement":  {"11 are held", []Operation{ann, settled, holdBy("bob", 7, 8, granted, "b", 7)}},
		"a hold ignores an overrun": {"doesn't fit", []Operation{
			ann, spend(5, 6, stored, "a", 1, 9, NoLimit), holdBy("bob", 7, 8, granted, "b", 2).showingHeld(9, 2),
		}},
		"refused at the limit":             {"although it fits", []Operation{ann, holdBy("bob", 5, 6, noRoom, "b", 4).showingHeld(0, 6)}},
		"a raise needs all its room again": {"although it fits", []Operation{ann, holdBy("ann", 5, 6, noRoom, "a", 10).showingHeld(0, 6)}},
		"a hold is lost":                   {"between 6 and 6", []Operation{ann, readTotal(5, 6, 0).showingHeld(0, 0)}},
		"a hold adds to a total":           {"none of [0]", []Operation{ann, readTotal(5, 6, 6)}},
		"a settlement stays held":          {"between 0 and 0", []Operation{ann, settled, readTotal(7, 8, 4).showingHeld(4, 6)}},
		"an event is refused for a released hold": {"although it fits", []Operation{
			ann, releaseBy("ann", 5, 6, released, "a"), spend(7, 8, refused, "b", 0, 5, 10),
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broken := Check(c.ops)
			if c.says == "" {
				require.Nil(t, broken)
				return
			}
			require.NotNil(t, broken)
			require.Contains(t, broken.says, c.says)
		})
	}
}
