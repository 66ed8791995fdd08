package node

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// subscriber collects the events of one customer, whose days count from endOfMarch.
type subscriber struct {
	bookkeeper
	name   string
	events []oncelog.Event
	booked int
	// used is the usage of each day, minus its refunds.
	used map[int]int
}

func (b bookkeeper) subscriber(name string) *subscriber {
	return &subscriber{bookkeeper: b, name: name, used: make(map[int]int)}
}

func dayAfterMarch(day int) time.Time { return endOfMarch.AddDate(0, 0, day) }

func (s *subscriber) add(topic string, amount, day int, terms string) {
	s.events = append(s.events, oncelog.Event{
		Topic: topic, EventID: fmt.Sprint(s.name, "/", len(s.events)), Source: "shop", Timestamp: dayAfterMarch(day),
		Payload: fmt.Appendf(nil, `{"customer":%q,"tokens":%d%s}`, s.name, amount, terms),
	})
}

func (s *subscriber) allow(amount, starts, expires int) {
	s.add("grant", amount, starts, fmt.Sprintf(`,"starts":%q,"expires":%q`,
		dayAfterMarch(starts).Format(time.RFC3339), dayAfterMarch(expires).Format(time.RFC3339)))
}

func (s *subscriber) use(amount, day int) {
	s.add("usage", amount, day, "")
	s.used[day] += amount
}

// check stores the new events, and returns the allowances. Each usage must agree with the list of days.
func (s *subscriber) check() []oncelog.Allowance {
	s.t.Helper()
	if s.booked < len(s.events) {
		s.book(s.events[s.booked:]...)
		s.booked = len(s.events)
	}
	q := oncelog.MeterQuery{Where: []string{"customer=" + s.name}, Usage: true}
	totals, err := s.local().MeterTotals(s.t.Context(), "wallet", q, oncelog.Linearizable)
	require.NoError(s.t, err)
	allowances := totals.Rows[0].Balance.Allowances
	for _, a := range allowances {
		if a.Usage == nil {
			continue
		}
		listed := 0
		for day, amount := range s.used {
			if at := dayAfterMarch(day); !at.Before(a.Starts) && at.Before(a.Expires) {
				listed += amount
			}
		}
		total, about := s.number(a.Usage.Total), fmt.Sprintf("%s: %+v %+v", s.name, a, *a.Usage)
		require.GreaterOrEqual(s.t, listed, total, about)
		require.LessOrEqual(s.t, listed, total+s.number(a.Usage.Unassigned), about)
		require.Equal(s.t, total, s.number(a.Used)+s.number(a.Usage.PaidByOthers)+s.number(a.Usage.PaidByCredit), about)
	}
	return allowances
}

// drawWeek adds grants, usage and matched refunds. No amount is 13, which the meter would exclude.
func (s *subscriber) drawWeek(random *rand.Rand, today int, grantsLate bool) {
	starts := today + 1 + random.IntN(10)
	if grantsLate {
		starts -= random.IntN(30)
	}
	s.allow(random.IntN(40), starts, starts+1+random.IntN(35))
	for range 12 {
		day, amount := today-random.IntN(25), 1+random.IntN(12)
		if s.used[day] > 0 && random.IntN(2) == 0 {
			amount = -min(2*amount, s.used[day])
		}
		s.use(amount, day)
	}
}

func TestAPeriodsUsageAgreesWithAListOfItsEvents(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	b, clock := startBooks(t)
	random := rand.New(rand.NewPCG(1, 2))
	var customers []*subscriber
	for i := range max(2, testenv.Cases(30)) {
		customers = append(customers, b.subscriber(fmt.Sprint("c", i)))
	}
	var exact, bounded int
	for week := range 20 {
		clock.set(dayAfterMarch(7 * week))
		if week == 12 {
			removeEvents(t, b.Node, oncelog.RetentionRule{Topic: "usage", MaxEvents: 5})
		}
		for i, s := range customers {
			grantsLate := i%2 == 1
			s.drawWeek(random, 7*week, grantsLate)
			for _, a := range s.check() {
				require.NotNil(t, a.Usage)
				if a.Usage.Unassigned == "0" {
					exact++
					continue
				}
				require.True(t, grantsLate, "timely grants leave nothing unassigned")
				bounded++
			}
		}
	}
	t.Logf("%d readings were exact, and %d within what was unassigned", exact, bounded)
	require.Positive(t, bounded)
}

func TestAPeriodsUsageNamesWhoPaid(t *testing.T) {
	t.Parallel()
	b, clock := startBooks(t)
	s := b.subscriber("acme")
	s.allow(5, 0, 7)
	s.allow(20, 0, 30)
	s.use(28, 1)
	s.add("usage", -9, 20, "") // matches nothing
	for _, today := range []int{1, 100} {
		clock.set(dayAfterMarch(today))
		s.use(0, today) // archives what has expired
		require.Equal(t, &oncelog.PeriodUsage{Total: "28", PaidByOthers: "5", PaidByCredit: "3", Unassigned: "0"}, s.check()[1].Usage)
	}

	c := caller{t, b.Node}
	const acme = "GET /meters/wallet/totals?where=customer=acme"
	c.want(acme+"&usage=true", "", 200, `"usage":{"total":"28","paid_by_others":"5","paid_by_credit":"3","unassigned":"0"}`)
	c.want(acme, "", 200, `"valid":false}]`)
	c.want(acme+"&usage=true&format=csv", "", 400, "CSV has no allowances")
	c.want("GET /meters/wallet/totals?usage=true", "", 400, "one group")
	c.want("PUT /meters/calls", `{"topics":["call"]}`, 201)
	c.want("GET /meters/calls/totals?usage=true", "", 400, "no grants")
}

func TestAPeriodWhoseSpansWereDroppedHasNoUsage(t *testing.T) {
	t.Parallel()
	b, clock := startBooks(t)
	s := b.subscriber("acme")
	// This unmatched refund is in a closed month, and larger than all that is dropped.
	s.add("usage", -100_000, -5, "")
	s.check()
	clock.set(dayAfterMarch(1000))
	// Each day is a span, where two or three allowances and the credit pay.
	for day := 0; day < 400; day += 2 {
		s.allow(0, day, day+5)
	}
	for day := range 400 {
		for starts := day - day%2; starts >= 0 && starts+5 > day; starts -= 2 {
			s.allow(1, starts, starts+5)
		}
		s.use(10, day)
		if day == 200 {
			require.NotNil(t, s.check()[0].Usage)
		}
	}
	allowances := s.check()
	require.Nil(t, allowances[0].Usage)
	require.NotNil(t, allowances[100].Usage)

	// A refund makes room for a span that is older than the dropped ones.
	s.use(-10, 399)
	s.use(1, 0)
	allowances = s.check()
	require.Nil(t, allowances[1].Usage)
	require.NotNil(t, allowances[100].Usage)
}
