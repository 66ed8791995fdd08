package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// spend returns an attempt to add an amount to a row.
func spend(call, back int, answer Outcome, key string, id uint64, amount, limit int) Operation {
	o := at(call, back, AskPublish, answer, key, id)
	o.Spending = Spending{Row: "acme", Amount: amount, Limit: limit}
	return o
}

// showing returns the same operation with a total in its response.
func (o Operation) showing(total int) Operation {
	o.Row, o.Total, o.HasTotal = "acme", total, true
	return o
}

func readTotal(call, back, total int) Operation {
	return at(call, back, AskTotal, Totaled, "", 0).showing(total)
}

// Each history continues after a first event that spends 6 between the seconds 2 and 4.
func TestHistoriesWithLimits(t *testing.T) {
	t.Parallel()
	const stored, duplicate, refused, unknown = Stored, Duplicate, Refused, Unknown
	for name, c := range map[string]struct {
		says string
		ops  []Operation
	}{
		"the limit is reached": {"", []Operation{spend(5, 6, stored, "b", 2, 4, 10).showing(10), readTotal(7, 8, 10)}},
		"the loser of a race":  {"", []Operation{spend(1, 3, refused, "b", 0, 5, 10).showing(6)}},
		"a refund always fits": {"", []Operation{spend(5, 6, stored, "b", 2, -1, 0)}},
		"a refund overtakes a refusal's response": {"", []Operation{
			spend(5, 9, refused, "b", 0, 5, 10), spend(6, 7, stored, "c", 2, -6, 10),
		}},
		"a lost refusal is repeated after a refund": {"", []Operation{
			spend(5, 6, unknown, "b", 0, 5, 10), spend(7, 8, stored, "c", 2, -6, 10),
			spend(9, 10, refused, "b", 0, 5, NoLimit),
		}},
		"an event that only a read shows": {"", []Operation{
			spend(5, 6, unknown, "b", 0, 4, 10), spend(7, 8, refused, "c", 0, 1, 10),
			at(9, 10, AskRead, Found, "b", 2),
		}},

		"both win a race": {"takes its row to 11", []Operation{spend(2, 4, stored, "b", 2, 5, 10)}},
		"an unknown outcome exceeds the limit": {"takes its row to 11", []Operation{
			spend(5, 6, unknown, "b", 0, 5, 10), spend(7, 8, duplicate, "b", 2, 5, NoLimit),
		}},
		"refused at the limit":      {"although it fits", []Operation{spend(5, 6, refused, "b", 0, 4, 10)}},
		"refused for a later event": {"although it fits", []Operation{spend(0, 1, refused, "b", 0, 5, 10)}},
		"refused after a refund": {"although it fits", []Operation{
			spend(5, 6, stored, "b", 2, -6, 10), spend(7, 8, refused, "c", 0, 5, 10),
		}},
		"refused for an event that isn't stored": {"although it fits", []Operation{
			spend(5, 6, unknown, "b", 0, 4, 10), spend(7, 8, refused, "c", 0, 1, 10),
		}},
		"stored after a refusal": {"t/b", []Operation{
			spend(5, 6, refused, "b", 0, 5, 10), spend(7, 8, stored, "b", 2, 5, NoLimit),
		}},
		"refused after it was stored": {"t/a", []Operation{spend(5, 6, refused, "a", 0, 6, 10)}},
		"a refusal counts as received": {"2 received of 1 sent", []Operation{
			spend(5, 6, refused, "b", 0, 5, 10), counts(7, 8, "n1", oncelog.Stale, 5, 2, 1),
		}},
		"a duplicate is counted":    {"none of [6]", []Operation{spend(5, 6, duplicate, "a", 1, 6, 10).showing(12)}},
		"a total without its event": {"none of [7]", []Operation{spend(5, 6, stored, "b", 2, 1, 10).showing(6)}},
		"a stale total":             {"none of [6]", []Operation{readTotal(5, 6, 0)}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broken := Check(append(c.ops, spend(2, 4, stored, "a", 1, 6, 10).showing(6)))
			if c.says == "" {
				require.Nil(t, broken)
				return
			}
			require.NotNil(t, broken)
			require.ErrorContains(t, broken, c.says)
		})
	}
}
