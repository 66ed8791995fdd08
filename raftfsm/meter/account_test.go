package meter

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
)

// booking is a grant, or else usage or a refund with the timestamp at. It's stored on the day today.
type booking struct {
	grant             *Grant
	amount, at, today int
}

func allowing(amount, starts, expires int) booking {
	return booking{grant: &Grant{Period{day(starts), day(expires)}, dollars(amount)}}
}

// drawStory returns about half a year of grants, late grants, cancellations, usage and partial refunds. In the end,
// all usage is refunded, in random order.
func drawStory(seed uint64) (story []booking) {
	random := rand.New(rand.NewPCG(seed, 92))
	var grants, unrefunded []booking
	for today := 40; today < 200 || len(unrefunded) > 0; today += random.IntN(8) {
		b := booking{amount: 1 + random.IntN(30), at: today + 5 - random.IntN(40)}
		switch choice := random.IntN(12); {
		case today >= 200 || choice < 2 && len(unrefunded) > 0:
			usage := &unrefunded[random.IntN(len(unrefunded))]
			b = booking{amount: -min(b.amount, usage.amount), at: usage.at}
			usage.amount += b.amount
			unrefunded = slices.DeleteFunc(unrefunded, func(b booking) bool { return b.amount == 0 })
		case choice == 2:
			b = allowing(b.amount-5, none, none)
		case choice == 3 && len(grants) > 0:
			b.grant = &Grant{grants[random.IntN(len(grants))].grant.Period, dollars(-b.amount / 2)}
		case choice < 7:
			starts := b.at + random.IntN(30)
			b = allowing(b.amount, []int{starts, starts, none}[random.IntN(3)], starts+1+random.IntN(60))
			grants = append(grants, b)
		default:
			unrefunded = append(unrefunded, b)
		}
		b.today = today
		story = append(story, b)
	}
	return story
}

func (b booking) applyTo(a *Account) {
	if b.grant != nil {
		_ = a.AddGrant(1, *b.grant, day(b.today)) // some cancellations are too large
	} else {
		a.Charge(1, dollars(b.amount), day(b.at))
	}
	a.Archive(day(b.at), day(b.today))
}

func (b booking) applyOldRuleTo(a *Account) {
	if b.grant != nil {
		_ = a.Grant(*b.grant, day(b.today))
		return
	}
	a.Use(dollars(b.amount), day(b.at))
}

func (b booking) credit() eval.Amount {
	if b.grant == nil || !b.grant.IsCredit() {
		return zero
	}
	return b.grant.Amount
}

const stories = 2000

// breaches returns the seeds in which a rule doesn't restore every source, and in which it creates credit.
func breaches(apply func(booking, *Account)) (unrestored, inflated []uint64) {
	for seed := range uint64(stories) {
		var a Account
		var bought eval.Amount
		for _, b := range drawStory(seed) {
			apply(b, &a)
			bought = bought.Plus(b.credit())
			if a.Credit.Exceeds(bought) {
				inflated = append(inflated, seed)
			}
		}
		isUsed := func(a Allowance) bool { return !a.Used.IsZero() }
		if !a.Credit.Minus(bought).IsZero() || slices.ContainsFunc(a.Allowances, isUsed) || a.Payments+len(a.Spans) != 0 {
			unrestored = append(unrestored, seed)
		}
	}
	return unrestored, slices.Compact(inflated)
}

func TestRefundsRestoreEverySourceAndCreateNoCredit(t *testing.T) {
	t.Parallel()
	unrestored, inflated := breaches(booking.applyTo)
	require.Empty(t, unrestored)
	require.Empty(t, inflated)

	unrestored, inflated = breaches(booking.applyOldRuleTo)
	t.Logf("of %d stories, the old rule doesn't restore %d, and creates credit in %d", stories, len(unrestored), len(inflated))
	require.NotEmpty(t, unrestored)
	require.NotEmpty(t, inflated)
}

// In a shuffled story, refunds overtake their usage.
func TestOnlyUnmatchedRefundsCreateCredit(t *testing.T) {
	t.Parallel()
	for seed := range uint64(stories / 4) {
		var a Account
		var bought eval.Amount
		story := drawStory(seed)
		for _, i := range rand.New(rand.NewPCG(seed, 1)).Perm(len(story)) {
			story[i].applyTo(&a)
			bought = bought.Plus(story[i].credit())
			require.False(t, a.Credit.Exceeds(bought.Plus(a.Current.Unmatched)), "seed %d", seed)
		}
	}
}

func accountAfter(story ...booking) *Account {
	a := new(Account)
	for _, b := range story {
		b.applyTo(a)
	}
	return a
}

func TestAFreeTierNextToASubscription(t *testing.T) {
	t.Parallel()
	a := accountAfter(allowing(1, 16, 47), allowing(20, 0, 30), allowing(20, 30, 61),
		booking{amount: 31, at: 25}, booking{amount: 10, at: 35}, booking{amount: -10, at: 35})
	(&wallet{t, a.Balance}).want(35, 20, -10, "20/20+10 1/1+10 0/20+0")
	booking{amount: -12, at: 25}.applyTo(a)
	(&wallet{t, a.Balance}).want(25, 2, 0, "19/20+0 0/1+0 0/20+0")
}

func TestLateGrantsDontInflateTheRow(t *testing.T) {
	t.Parallel()
	var a Account
	for starts := 0; starts < 3000; starts += 30 {
		booking{amount: 1, at: starts + 1, today: starts + 1}.applyTo(&a)
		allowing(20, starts, starts+30).applyTo(&a)
		_, current := a.SplitSpans()
		require.Len(t, current, 1)
	}
}

func TestWhatADroppedAllowanceHasPaidNeverBecomesCredit(t *testing.T) {
	t.Parallel()
	a := accountAfter(allowing(20, 0, 1), booking{amount: 25})
	for n := 1; n <= oncelog.MaxAllowances; n++ {
		require.NoError(t, a.AddGrant(1, *allowing(1, n, n+1).grant, day(n)))
	}
	booking{amount: -25}.applyTo(a)
	require.Equal(t, "0 0", fmt.Sprint(a.Credit, a.Current.Unmatched))
}

func TestAnAccountSurvivesItsEncoding(t *testing.T) {
	t.Parallel()
	var parsed Account
	for seed := range uint64(50) {
		var a Account
		for i, b := range drawStory(seed)[:30] {
			if b.grant != nil && !b.grant.IsCredit() {
				b.grant.Expires = b.grant.Expires.Add(time.Duration(i % 2))
			}
			b.today = 0 // nothing is archived
			b.applyTo(&a)
		}
		value := a.AppendValue(nil)
		_, err := parsed.ParseValue(value)
		require.NoError(t, err)
		require.Equal(t, a, parsed, "seed %d", seed)
		for length := range value {
			_, err := parsed.ParseValue(value[:length])
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
		}
	}
}

func TestAMonthEndsAtItsZonesFirstMidnight(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ zone, month, end string }{
		{"Europe/Berlin", "2027-02", "2027-02-28T23:00:00Z"},
		{"Europe/Berlin", "2027-03", "2027-03-31T22:00:00Z"},
		{"America/Asuncion", "2023-09", "2023-10-01T04:00:00Z"}, // midnight is skipped
		{"America/St_Johns", "2009-10", "2009-11-01T02:30:00Z"}, // a minute later, it's October again
	} {
		definition, err := DefineWithStatements(&oncelog.Meter{Name: "m", Topics: []string{"u"}, Sum: "n", Grants: "g", Zone: c.zone})
		require.NoError(t, err)
		m, err := Decode(1, definition)
		require.NoError(t, err)
		month, _ := ParseMonth(c.month)
		end := month.End(m.Location)
		require.Equal(t, c.end, end.UTC().Format(time.RFC3339))
		require.Equal(t, c.month, MonthOf(end.Add(-1), m.Location).String())
		require.Equal(t, month+1, MonthOf(end, m.Location))
		require.Equal(t, month+1, MonthOf(end.Add(10*time.Minute), m.Location))
	}
}
