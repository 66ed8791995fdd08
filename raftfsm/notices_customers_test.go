package raftfsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// This file knows nothing about how notices come about. Customers read their balance at every step, and complain about
// a notice that they can't explain, and about a missing one.

var watchedThresholds = oncelog.Thresholds{Notices: "billing", Percent: []string{"50", "80"}, Balance: []string{"0", "5"}}

// reading is what a customer sees.
type reading struct{ balance, granted, left int }

// line is one threshold, and what a customer has seen of it since its last notice.
type line struct {
	isPercent bool
	number    int
	// mayCross means that the figure was short of it by one of the customer's clocks, and mustCross by both.
	mayCross, mustCross bool
}

func (l *line) isShort(r reading) bool {
	if l.isPercent {
		return r.granted == 0 || 100*(r.granted-r.left) < l.number*r.granted
	}
	return r.balance > l.number
}

// isIn reports whether a notice names the threshold, and whether it covers it, as a further one does too.
func (l *line) isIn(r oncelog.Reached) (names, covers bool) {
	if l.isPercent {
		number, err := strconv.Atoi(r.Percent)
		return err == nil && number == l.number, err == nil && number >= l.number
	}
	number, err := strconv.Atoi(r.Balance)
	return err == nil && number == l.number, err == nil && number <= l.number
}

type customer struct {
	name string
	// ahead is the error of the clock that dates the customer's events.
	ahead int64
	lines []*line
	// paidUntil is the end of the subscription, and used has the usage that can still be refunded.
	paidUntil int64
	used      []pastUsage
}

type pastUsage struct {
	timestamp int64
	usd       float64
}

// shop is a wallet with customers.
type shop struct {
	*wallet
	t      *testing.T
	random *rand.Rand
	// now is the true time, and lag is how far the leader is behind it.
	now, lag int64
	// step is the number of seconds between two readings. Periods start and end at multiples of ten steps.
	step int64

	notices    int
	complaints []string
}

func (s *shop) read(c *customer, second int64) (r reading) {
	m := s.store.MeterSet().Numbered(1)
	at := time.Unix(second, 0)
	selection, err := m.Plan.Select(&oncelog.MeterQuery{Where: []string{"org=" + c.name}, At: at})
	require.NoError(s.t, err)
	number := func(a eval.Amount) int {
		n, err := strconv.Atoi(a.String())
		require.NoError(s.t, err)
		return n
	}
	_, _, err = s.store.ReadRows(s.t.Context(), m, &selection, func(_ int64, _ eval.Group, row meter.Row) error {
		r.balance = number(row.Balance.Room(eval.Amount{}, at))
		for _, a := range row.Balance.Allowances {
			if a.Contains(at) {
				r.granted += number(a.Granted)
				r.left += number(a.Left())
			}
		}
		return nil
	})
	require.NoError(s.t, err)
	return r
}

// look reads the balance by the slowest and the fastest clock. These only disagree near the edge of an allowance.
func (s *shop) look(c *customer) (early, late reading) {
	return s.read(c, s.now-maxLag), s.read(c, s.now+max(c.ahead, 0))
}

func (c *customer) remember(early, late reading) {
	for _, l := range c.lines {
		l.mayCross = l.mayCross || l.isShort(early) || l.isShort(late)
		l.mustCross = l.mustCross || l.isShort(early) && l.isShort(late)
	}
}

// send stores an event, and judges its notice or the lack of one.
func (s *shop) send(c *customer, b booking) {
	reached := s.book(s.t, c.name, b).Reached
	if reached != (oncelog.Reached{}) {
		s.notices++
	}
	early, late := s.look(c)
	mustReport := b.topic == "usage" && b.timestamp >= b.stamp-veryLate
	for _, l := range c.lines {
		names, covers := l.isIn(reached)
		switch {
		case names && !l.mayCross:
			s.complain(c, l, "a notice without a crossing")
		case names && l.isShort(early) && l.isShort(late):
			s.complain(c, l, "a notice before the crossing")
		case !covers && mustReport && l.mustCross && !l.isShort(early) && !l.isShort(late):
			s.complain(c, l, "a crossing without a notice")
			l.mustCross = false
		}
		if covers {
			l.mayCross, l.mustCross = false, false
		}
	}
	c.remember(early, late)
}

func (s *shop) complain(c *customer, l *line, what string) {
	s.complaints = append(s.complaints, fmt.Sprintf("%s: %s, second %d, %+v", what, c.name, s.now, *l))
}

const (
	// maxLag is the most seconds that a leader is behind.
	maxLag = 2
	// veryLate is an age in seconds. Older usage may leave a crossing to the next event, as the manual says.
	veryLate = 10 * 60
)

// act lets a customer do something, or nothing.
func (s *shop) act(c *customer) {
	stamp, timestamp, grid := s.now-s.lag, s.now+c.ahead, 10*s.step
	amount := func(most int) float64 { return float64(1 + s.random.IntN(most)) }
	switch s.random.IntN(30) {
	case 0, 1: // a renewal, which may be early or late
		if c.paidUntil < s.now+4*grid {
			s.send(c, allow(stamp, timestamp, amount(12), c.paidUntil, c.paidUntil+2*grid))
			c.paidUntil += 2 * grid
		}
	case 2: // a pack, which overlaps the subscription
		starts := timestamp / grid * grid
		s.send(c, allow(stamp, timestamp, amount(8), starts, starts+grid*(1+s.random.Int64N(4))))
	case 3:
		s.send(c, topUp(stamp, timestamp, amount(6)-2))
	case 4, 5: // late usage
		timestamp -= s.random.Int64N(2 * grid)
		fallthrough
	case 6, 7, 8:
		u := pastUsage{timestamp, amount(5)}
		c.used = append(c.used, u)
		s.send(c, use(stamp, u.timestamp, u.usd))
	case 9:
		if last := len(c.used) - 1; last >= 0 {
			s.send(c, use(stamp, c.used[last].timestamp, -c.used[last].usd))
			c.used = c.used[:last]
		}
	}
}

// runShop runs a shop for 200 steps, which are seconds or five minutes.
func runShop(t *testing.T, seed uint64, set setRules) *shop {
	definition := pinnedBalance
	if seed%4 == 0 { // as version 0.5.0 has created it
		definition = strings.Replace(definition, `,"statements":true`, "", 1)
	}
	s := &shop{wallet: newWallet(t, definition), t: t, random: rand.New(rand.NewPCG(seed, 0)), step: 1}
	if seed%2 == 1 {
		s.step = 300
	}
	s.now = 100 * s.step
	s.operate(s.now-maxLag, set(1, watchedThresholds))
	var customers []*customer
	for name, ahead := range []int64{0, 3, -3} {
		customers = append(customers, &customer{name: fmt.Sprint(name), ahead: ahead, paidUntil: s.now, lines: []*line{
			{isPercent: true, number: 50}, {isPercent: true, number: 80}, {number: 0}, {number: 5},
		}})
	}
	for ; s.now < 300*s.step; s.now += s.step {
		if s.random.IntN(20) == 0 { // another node leads
			s.lag = s.random.Int64N(maxLag + 1)
		}
		if seed%3 == 0 && s.now == 200*s.step {
			// The leader is far ahead during usage with nothing to report. The manual names the other case as an exception.
			for _, c := range customers {
				c.remember(s.look(c))
				s.send(c, use(s.now, s.now+c.ahead, 0))
				s.send(c, use(s.now+fortyDays, s.now+c.ahead, 0))
			}
		}
		for _, c := range customers {
			c.remember(s.look(c))
			s.act(c)
		}
	}
	return s
}

// requireAgreement gives the log to a replica in other transactions, with restarts and snapshots.
func (s *shop) requireAgreement() {
	other := newReplica(s.t)
	defer func() { other.close() }()
	for logs := range slices.Chunk(s.logs, 20+s.random.IntN(40)) {
		other.apply(logs...)
		if s.random.IntN(2) == 0 {
			other = other.move()
		}
	}
	_, want := s.fsm.State()
	_, got := other.fsm.State()
	require.Equal(s.t, want, got)
}

func TestCustomersGetExactlyTheNoticesThatTheirFiguresExplain(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for seed := range uint64(testenv.Cases(24)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s := runShop(t, seed, NewSetNewRules)
			require.Empty(t, s.complaints)
			require.Positive(t, s.notices)
			s.requireAgreement()
		})
	}
}

// This shows that the customers notice both kinds of faults, even if the leader's clock is never far off.
func TestCustomersComplainAboutTheOldRules(t *testing.T) {
	t.Parallel()
	var all []string
	for _, seed := range []uint64{1, 2, 4, 5} {
		all = append(all, runShop(t, seed, NewSetThresholds).complaints...)
	}
	require.Contains(t, strings.Join(all, "\n"), "a notice without a crossing")
	require.Contains(t, strings.Join(all, "\n"), "a crossing without a notice")
}
