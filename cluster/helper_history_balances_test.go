//go:build long

package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/oncelog/oncelog"
)

// sighting is what a client has learned about a balance: a read, or the refusal of its booking.
type sighting struct {
	booking
	// after is the position that a read covers, or one that was acknowledged before a refused event was sent.
	after uint64
	read  *oncelog.Balance
	// back is when the refusal arrived.
	back time.Duration
}

// account is a customer's balance after the event at a position. It shares no code with the nodes.
type account struct {
	position uint64
	sent     time.Duration
	credit   int
	periods  []period
}

type period struct {
	starts, expires        string
	granted, used, overage int
}

// checkBalances replays the log. Each stored usage must have fit, each read must show the balance at its
// position, and each refused event must have exceeded the room at some moment during its attempts.
func checkBalances(log []oncelog.Record, sightings []sighting) error {
	stories := make(map[string][]account)
	for _, r := range log {
		b, a := bookingOf(&r.Event), account{}
		if story := stories[b.Customer]; story != nil {
			a = story[len(story)-1]
		}
		a.position, a.sent, a.periods = r.ID, b.Sent, slices.Clone(a.periods)
		switch room := a.room(b.Day, b.Limit); {
		case b.Expires != "":
			a.grant(b)
		case b.Amount > room:
			return fmt.Errorf("balances %w: event %d, %+v, was stored with a room of %d", ErrBroken, r.ID, b, room)
		case b.Amount >= 0:
			a.use(b.Day, b.Amount)
		default:
			a.refund(b.Day, -b.Amount)
		}
		stories[b.Customer] = append(stories[b.Customer], a)
	}
	for _, s := range sightings {
		if err := s.check(append([]account{{}}, stories[s.Customer]...)); err != nil {
			return err
		}
	}
	return nil
}

func (s *sighting) check(story []account) error {
	for len(story) > 1 && story[1].position <= s.after {
		story = story[1:]
	}
	if s.read == nil {
		for ; len(story) > 0 && story[0].sent <= s.back; story = story[1:] {
			if s.Amount > story[0].room(s.Day, s.Limit) {
				return nil
			}
		}
		return fmt.Errorf("balances %w: %+v was refused, although it fit", ErrBroken, s.booking)
	}
	got, want := fmt.Sprintln(s.read.Amount, s.read.Credit), fmt.Sprintln(story[0].room(s.Day, 0), story[0].credit)
	for _, a := range s.read.Allowances {
		got += fmt.Sprintln(a.Starts.Format(time.RFC3339), a.Expires.Format(time.RFC3339), a.Granted, a.Used, a.Overage)
	}
	for _, p := range story[0].periods {
		want += fmt.Sprintln(p.starts, p.expires, p.granted, p.used, p.overage)
	}
	if got != want {
		return fmt.Errorf("balances %w: at position %d, %s has\n%sinstead of\n%s", ErrBroken, s.after, s.Customer, got, want)
	}
	return nil
}

func (a *account) valid(day int) (valid []*period) {
	at := walletDay(day).Format(time.RFC3339)
	for i, p := range a.periods {
		if p.starts <= at && at < p.expires {
			valid = append(valid, &a.periods[i])
		}
	}
	return valid
}

func (a *account) room(day, limit int) int {
	room := max(0, a.credit+limit)
	for _, p := range a.valid(day) {
		room += max(0, p.granted-p.used)
	}
	return room
}

// grant skips a negative grant that doesn't fit, which a race can store.
func (a *account) grant(b booking) {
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
	}
}

func (a *account) use(day, amount int) {
	for _, p := range a.valid(day) {
		paid := min(amount, max(0, p.granted-p.used))
		p.used, amount = p.used+paid, amount-paid
	}
	for _, p := range a.valid(day) {
		p.overage += amount
	}
	a.credit -= amount
}

func (a *account) refund(day, amount int) {
	toCredit := 0
	for _, p := range a.valid(day) {
		toCredit = max(toCredit, min(amount, p.overage))
	}
	amount -= toCredit
	for _, p := range slices.Backward(a.valid(day)) {
		returned := min(amount, p.used)
		p.used, p.overage, amount = p.used-returned, max(0, p.overage-toCredit), amount-returned
	}
	a.credit += toCredit + amount
}
