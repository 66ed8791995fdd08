package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// Sighting is what a client has learned about a balance: a read, or the refusal of its booking.
type Sighting struct {
	Booking
	// After is the position that a read covers, or a position that was acknowledged before a refused event was sent.
	After uint64
	Read  *oncelog.Balance
	// Back is when the refusal arrived.
	Back time.Duration
}

// account is a customer's balance after the event at a position. It shares no code with the nodes.
type account struct {
	position uint64
	sent     time.Duration
	credit   int
	periods  []period
	coins    []coin
}

// coin is one unit of usage that hasn't been refunded.
type coin struct {
	// from and to are the ends of its span, and latest is the span's last usage.
	from, to, latest string
	// source is the expiry and the start of the period that has paid, or "never" for the credit.
	source string
}

func (c *coin) covers(at string) bool { return c.from <= at && at < c.to }

type period struct {
	starts, expires        string
	granted, used, overage int
}

// CheckBalances replays the log. Each stored usage must have fit, each read must show the balance at its
// position, and each refused event must have exceeded the room at some moment during its attempts.
func CheckBalances(log []oncelog.Record, sightings []Sighting) error {
	stories := make(map[string][]account)
	for _, r := range log {
		b, a := BookingOf(&r.Event), account{}
		if story := stories[b.Customer]; story != nil {
			a = story[len(story)-1]
		}
		a.position, a.sent, a.periods = r.ID, b.Sent, slices.Clone(a.periods)
		a.coins = slices.Clone(a.coins)
		if room := a.room(b.at(), b.Limit); b.Expires == "" && b.Amount > room {
			return fmt.Errorf("balances %w: event %d, %+v, was stored with a room of %d", cluster.ErrBroken, r.ID, b, room)
		}
		a.book(b)
		stories[b.Customer] = append(stories[b.Customer], a)
	}
	for _, s := range sightings {
		if err := s.check(append([]account{{}}, stories[s.Customer]...)); err != nil {
			return err
		}
	}
	return nil
}

func (s *Sighting) check(story []account) error {
	for len(story) > 1 && story[1].position <= s.After {
		story = story[1:]
	}
	if s.Read == nil {
		for ; len(story) > 0 && story[0].sent <= s.Back; story = story[1:] {
			if s.Amount > story[0].room(s.at(), s.Limit) {
				return nil
			}
		}
		return fmt.Errorf("balances %w: %+v was refused, although it fit", cluster.ErrBroken, s.Booking)
	}
	got, want := fmt.Sprintln(s.Read.Amount, s.Read.Credit), fmt.Sprintln(story[0].room(s.at(), 0), story[0].credit)
	for _, a := range s.Read.Allowances {
		got += fmt.Sprintln(a.Starts.Format(time.RFC3339), a.Expires.Format(time.RFC3339), a.Granted, a.Used, a.Overage)
	}
	for _, p := range story[0].periods {
		want += fmt.Sprintln(p.starts, p.expires, p.granted, p.used, p.overage)
	}
	if got != want {
		return fmt.Errorf("balances %w: at position %d, %s has\n%sinstead of\n%s", cluster.ErrBroken, s.After, s.Customer, got, want)
	}
	return nil
}

func (a *account) valid(at string) (valid []*period) {
	for i, p := range a.periods {
		if p.starts <= at && at < p.expires {
			valid = append(valid, &a.periods[i])
		}
	}
	return valid
}

func (a *account) room(at string, limit int) int {
	room := max(0, a.credit+limit)
	for _, p := range a.valid(at) {
		room += max(0, p.granted-p.used)
	}
	return room
}

// book applies a stored booking, and reports whether it counts.
func (a *account) book(b Booking) bool {
	switch {
	case b.Expires != "":
		return a.grant(b)
	case b.Amount >= 0:
		a.use(b.at(), b.Amount)
	default:
		a.refund(b.at(), -b.Amount)
	}
	return true
}

// grant skips a negative grant that doesn't fit, which a race can store.
func (a *account) grant(b Booking) (counts bool) {
	i, exists := slices.BinarySearchFunc(a.periods, b.Expires+b.Starts, func(p period, both string) int {
		return strings.Compare(p.expires+p.starts, both)
	})
	switch {
	case b.Expires == oncelog.Never:
		a.credit += b.Amount
	case exists && a.periods[i].granted+b.Amount >= 0:
		a.periods[i].granted += b.Amount
	case b.Amount >= 0:
		a.periods = slices.Insert(a.periods, i, period{starts: b.Starts, expires: b.Expires, granted: b.Amount})
		a.cut(b.Starts)
		a.cut(b.Expires)
	default:
		return false
	}
	return true
}

// cut ends the spans at a new edge that follows all their usage.
func (a *account) cut(edge string) {
	for i, c := range a.coins {
		if c.covers(edge) && c.latest < edge {
			a.coins[i].to = edge
		}
	}
	a.shareLatest()
}

// shareLatest gives all coins of a span the same last usage.
func (a *account) shareLatest() {
	latest := make(map[string]string)
	for _, c := range a.coins {
		latest[c.from+c.to] = max(latest[c.from+c.to], c.latest)
	}
	for i, c := range a.coins {
		a.coins[i].latest = latest[c.from+c.to]
	}
}

func (a *account) use(at string, amount int) {
	if amount == 0 {
		return
	}
	span := coin{to: oncelog.Never}
	for _, p := range a.periods {
		for _, edge := range []string{p.starts, p.expires} {
			if edge <= at {
				span.from = max(span.from, edge)
			} else {
				span.to = min(span.to, edge)
			}
		}
	}
	for range amount {
		span.source = a.payOne(at)
		a.coins = append(a.coins, span)
	}
	for i, c := range a.coins {
		if c.covers(at) {
			a.coins[i].latest = max(c.latest, at)
		}
	}
	a.shareLatest()
}

func (a *account) payOne(at string) (source string) {
	for _, p := range a.valid(at) {
		if p.used < p.granted {
			p.used++
			return p.expires + p.starts
		}
	}
	for _, p := range a.valid(at) {
		p.overage++
	}
	a.credit--
	return oncelog.Never
}

func (a *account) refund(at string, amount int) {
	slices.SortFunc(a.coins, func(x, y coin) int {
		return cmp.Or(strings.Compare(x.to, y.to), strings.Compare(y.from, x.from), strings.Compare(y.source, x.source))
	})
	for range amount {
		i := slices.IndexFunc(a.coins, func(c coin) bool { return c.covers(at) })
		if i < 0 {
			a.credit++
			continue
		}
		source := a.coins[i].source
		a.coins = slices.Delete(a.coins, i, i+1)
		if source == oncelog.Never {
			a.credit++
		}
		for _, p := range a.valid(at) {
			switch source {
			case oncelog.Never:
				p.overage = max(0, p.overage-1)
			case p.expires + p.starts:
				p.used--
			}
		}
	}
}
