package node

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// pastCustomers is how many customers drawPast has. Those with an even number only ever get credit.
const pastCustomers = 24

// drawPast returns some grants, cancellations, usage and refunds around a time. Allowances begin every ten days.
func drawPast(random *rand.Rand, now time.Time) (events []oncelog.Event) {
	for range 24 {
		customer, amount := random.IntN(pastCustomers), random.IntN(30)
		add := func(topic string, amount int, terms string) {
			events = append(events, oncelog.Event{
				Topic: topic, EventID: fmt.Sprint(random.Uint64()), Source: "shop", Timestamp: now.AddDate(0, 0, -random.IntN(12)),
				Payload: fmt.Appendf(nil, `{"customer":"c%d","tokens":%d%s}`, customer, amount, terms),
			})
		}
		switch choice := random.IntN(10); {
		case choice == 0:
			add("grant", amount-5, ","+forever)
		case choice < 4 && customer%2 == 1:
			starts := now.Truncate(240*time.Hour).AddDate(0, 0, -10*random.IntN(2))
			expires := starts.AddDate(0, 0, 10+10*random.IntN(2))
			terms := fmt.Sprintf(`,"starts":%q,"expires":%q`, starts.Format(time.RFC3339), expires.Format(time.RFC3339))
			add("grant", 3*amount, terms)
			if choice == 1 {
				add("grant", -random.IntN(3*amount+1), terms)
			}
		case choice == 4:
			add("other", amount, "")
		default:
			add("usage", amount-4, "")
		}
	}
	return events
}

// comparison compares the partial histories of one node with the complete ones from before.
type comparison struct {
	bookkeeper
	complete [pastCustomers][]oncelog.HistoryLine
	// shown and possible count the lines after the gap of the customers with allowances.
	shown, possible, broughtForward int
}

func TestAPartialHistoryHasTheFiguresOfTheCompleteOne(t *testing.T) {
	testenv.Long(t)
	testenv.Slow(t)
	t.Parallel()
	for seed := range uint64(testenv.Cases(4)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			b, clock := startBooks(t)
			c, random := comparison{bookkeeper: b}, rand.New(rand.NewPCG(seed, 111))
			for range 40 {
				b.book(drawPast(random, clock.now())...)
				clock.set(clock.now().Add(time.Duration(random.IntN(72)) * time.Hour))
			}
			for customer := range c.complete {
				h, err := b.history(fmt.Sprint("c", customer), oncelog.HistoryQuery{})
				require.NoError(t, err)
				c.complete[customer] = h.Lines
			}
			c.compare()
			c.erase(c.complete[random.IntN(pastCustomers)][3].ID)
			c.compare()
			rules := []oncelog.RetentionRule{{Topic: "usage", MaxEvents: 450}, {Topic: "grant", MaxEvents: 150}}
			if seed%2 == 1 {
				slices.Reverse(rules)
			}
			for _, share := range []uint64{1, 2} {
				for _, rule := range rules {
					rule.MaxEvents /= share
					removeEvents(t, b.Node, rule)
					c.compare()
				}
			}
			for range 3 {
				lines := c.complete[random.IntN(pastCustomers)]
				c.erase(lines[len(lines)-1-random.IntN(6)].ID)
				c.compare()
			}
			t.Logf("%d of %d lines with allowances have a balance; %d openings", c.shown, c.possible, c.broughtForward)
			require.Greater(t, c.shown, c.possible/4)
			require.Greater(t, c.broughtForward, 2*pastCustomers)
		})
	}
}

func (b bookkeeper) erase(id uint64) {
	b.t.Helper()
	_, err := b.service().Erase(b.t.Context(), oncelog.Erasure{IDs: []uint64{id}}, "admin")
	require.NoError(b.t, err)
}

func (c *comparison) compare() {
	stored := make(map[uint64]bool)
	for record, err := range c.group.Store.Events(c.t.Context(), oncelog.Query{}) {
		require.NoError(c.t, err)
		stored[record.ID] = true
	}
	for customer, complete := range c.complete {
		name := fmt.Sprint("c", customer)
		remaining := slices.DeleteFunc(slices.Clone(complete), func(l oncelog.HistoryLine) bool { return !stored[l.ID] })
		h, err := c.history(name, oncelog.HistoryQuery{Partial: true})
		require.NoError(c.t, err)
		require.Equal(c.t, len(remaining) < len(complete), h.Partial, name)
		if !h.Partial {
			require.Equal(c.t, complete, h.Lines)
			continue
		}
		_, err = c.history(name, oncelog.HistoryQuery{})
		require.ErrorIs(c.t, err, oncelog.ErrRefused)
		c.compareLines(&h, remaining, customer%2 == 0)
		c.compareOpening(&h, complete, customer%2 == 0)
		c.comparePages(name, h.Lines)
	}
}

func (c *comparison) compareLines(h *oncelog.BalanceHistory, remaining []oncelog.HistoryLine, hasOnlyCredit bool) {
	require.Len(c.t, h.Lines, len(remaining))
	for i, got := range h.Lines {
		want, isAfterGap := remaining[i], got.ID > h.MissingThrough
		if hasOnlyCredit && isAfterGap {
			require.Equal(c.t, want, got)
			continue
		}
		for figure, exact := range map[*string]*string{
			&got.PaidByCredit: &want.PaidByCredit, &got.PaidByAllowances: &want.PaidByAllowances,
			&got.Credit: &want.Credit, &got.Balance: &want.Balance,
		} {
			if *figure == "" {
				*exact = ""
			}
		}
		require.Equal(c.t, want, got)
		if isAfterGap {
			c.possible++
		}
		if got.Balance != "" {
			c.shown++
		}
	}
}

func (c *comparison) compareOpening(h *oncelog.BalanceHistory, complete []oncelog.HistoryLine, hasOnlyCredit bool) {
	if h.BroughtForward == "" && !hasOnlyCredit {
		return
	}
	want := "0"
	for _, line := range complete {
		if line.ID <= h.MissingThrough {
			want = line.Credit
		}
	}
	require.Equal(c.t, want, h.BroughtForward)
	c.broughtForward++
}

func (c *comparison) comparePages(name string, all []oncelog.HistoryLine) {
	if len(all) < 5 {
		return
	}
	h, err := c.history(name, oncelog.HistoryQuery{Partial: true, After: all[0].ID, Limit: 2})
	require.NoError(c.t, err)
	require.Equal(c.t, all[1:3], h.Lines)
	require.True(c.t, h.More)
	h, err = c.history(name, oncelog.HistoryQuery{Partial: true, Before: all[2].ID, Limit: 2, Order: oncelog.ByIDDescending})
	require.NoError(c.t, err)
	require.Equal(c.t, []oncelog.HistoryLine{all[1], all[0]}, h.Lines)
	require.False(c.t, h.More)
}

// Without the erased cancellation, a replay counts the skipped one, and still arrives at the row.
func TestAPartialHistoryDoesNotTakeASkippedGrantForAnErasedOne(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	b := bookkeeper{t, start(t, c)}
	awaitReady(t, b.Node)
	// Before the balance exists, a node accepts any grant.
	b.book(grantEvent("march", 20, march), grantEvent("canceled", -20, march), usageEvent("1", "acme", 0, ""),
		grantEvent("again", -20, march), grantEvent("once more", -20, march))
	b.create("wallet", new(uint64(0)))
	b.erase(2)
	h, err := b.history("acme", oncelog.HistoryQuery{Partial: true})
	require.NoError(t, err)
	var got string
	for _, l := range h.Lines {
		got += fmt.Sprintf("%s %q %t, ", l.EventID, l.Balance, l.Uncertain)
	}
	require.Equal(t, `march "" false, 1 "" false, once more "" true, `, got)
	require.Equal(t, uint64(2), h.MissingThrough)
}
