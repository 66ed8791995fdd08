package seats

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const (
	guests, seatCount = 10, 6
	ttl               = 3 * time.Second
	// erasedSeat is the seat whose first owner has the booking erased, and never cancels it.
	erasedSeat = "0"
)

// Guests must have seen all of this before the test ends.
const (
	lostRace        = "a guest found a seat taken"
	paidLate        = "a late payment got its seat"
	paidTooLate     = "a late payment was refused"
	resold          = "a canceled seat was sold again"
	canceledNothing = "a refused booking was canceled"
	repeatedLate    = "a payment was repeated after its cancellation"
	repeatedErased  = "a payment was repeated after its erasure"
	keptErased      = "a guest found a seat taken by an erased booking"
	// The test waits for these after each fault.
	sold             = "a seat was sold"
	lostConfirmation = "the reply to a payment was lost"
	lostCancellation = "the reply to a cancellation was lost"
)

func TestNoSeatEverHasTwoOwners(t *testing.T) {
	t.Parallel()
	random := testenv.NewRand(t).Rand
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t)
		s := openSale(t, c, random, recipe{reserve: Reserve, confirm: Confirm, cancel: Cancel})
		defer s.close()
		for range 3 {
			time.Sleep(upTo(random, ttl))
			leader := c.Leader()
			c.Crash(leader)
			require.NotEqual(t, leader, c.Leader())
			s.awaitNext(sold, func() {})
			c.Restart(leader)
			s.awaitNext(lostConfirmation, func() { c.LoseNextReplyIn("booking") })
			s.awaitNext(lostCancellation, func() { c.LoseNextReplyIn("refund") })
		}
		for _, what := range []string{lostRace, paidLate, paidTooLate, resold, canceledNothing, repeatedLate, repeatedErased, keptErased} {
			s.await(what, func() bool { return s.seen[what] > 0 })
		}
		s.close()
		require.Empty(t, s.soldTwice)

		// All other guests have canceled, so no seat may be lost either.
		time.Sleep(2 * ttl)
		for seat := range seatCount {
			err := Confirm(t.Context(), s.log, newBooking(t, fmt.Sprint("last", seat), fmt.Sprint(seat)))
			if fmt.Sprint(seat) == erasedSeat {
				require.ErrorIs(t, err, oncelog.ErrOverLimit)
			} else {
				require.NoError(t, err)
			}
		}
	})
}

// The page warns of these mistakes. They also prove that the guests notice a seat with two owners.
func TestEachMistakeSellsASeatTwice(t *testing.T) {
	t.Parallel()
	for name, r := range map[string]recipe{
		"the seat as the event_id":     {confirm: confirmByConflict, key: keyOfSeat},
		"a settlement without a limit": {reserve: Reserve, confirm: confirmWithoutLimit, cancel: Cancel},
		"a cancellation with -1":       {reserve: Reserve, confirm: Confirm, cancel: cancelWithMinusOne},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			random := testenv.NewRand(t).Rand
			synctest.Test(t, func(t *testing.T) {
				s := openSale(t, clustertest.Start(t, clustertest.WithNodes(1)), random, r)
				defer s.close()
				s.await("a seat with two owners", func() bool { return len(s.soldTwice) > 0 })
			})
		})
	}
}

func keyOfSeat(booking oncelog.Event) oncelog.Key {
	return oncelog.Key{Topic: booking.Topic, EventID: seatOf(booking)}
}

func confirmByConflict(ctx context.Context, log *client.Client, booking oncelog.Event) error {
	booking.EventID, booking.Limits = seatOf(booking), nil
	receipt, err := log.Publish(ctx, booking)
	if receipt.Conflict {
		return oncelog.ErrOverLimit
	}
	return err
}

func confirmWithoutLimit(ctx context.Context, log *client.Client, booking oncelog.Event) error {
	booking.Limits = nil
	return Confirm(ctx, log, booking)
}

func cancelWithMinusOne(ctx context.Context, log *client.Client, booking oncelog.Event) error {
	booking.Topic, booking.EventID, booking.Limits = "refund", booking.EventID+"/cancel", nil
	booking.Payload = fmt.Appendf(nil, `{"seat":%q,"seats":-1}`, seatOf(booking))
	_, err := log.Publish(ctx, booking)
	return err
}

// recipe is a way to sell seats. Only confirm is required.
type recipe struct {
	reserve         func(context.Context, *client.Client, oncelog.Event, time.Duration) error
	confirm, cancel func(context.Context, *client.Client, oncelog.Event) error
	// key is set if confirm stores a booking under another key than its own.
	key func(oncelog.Event) oncelog.Key
}

// sale has guests who race for seats. It only goes by what their calls return: a guest owns a seat from the
// confirmation until they begin to cancel.
type sale struct {
	recipe
	t        *testing.T
	log      *client.Client
	isClosed atomic.Bool
	guests   sync.WaitGroup

	mu sync.Mutex // guards the following fields
	// owners has the booking that owns each seat, or "" if the seat was canceled.
	owners    map[string]string
	isErased  bool // whether the booking of erasedSeat is erased
	soldTwice []string
	seen      map[string]int
}

func openSale(t *testing.T, c *clustertest.Cluster, random *rand.Rand, r recipe) *sale {
	t.Helper()
	s := &sale{recipe: r, t: t, log: withMeter(t, c), owners: map[string]string{}, seen: map[string]int{}}
	for guest := range guests {
		own := rand.New(rand.NewPCG(random.Uint64(), 0))
		s.guests.Go(func() {
			for n := 0; !s.isClosed.Load(); n++ {
				s.visit(own, newBooking(t, fmt.Sprint(guest, "-", n), fmt.Sprint(own.IntN(seatCount))))
				time.Sleep(upTo(own, ttl/2))
			}
		})
	}
	return s
}

// close lets each guest finish their visit.
func (s *sale) close() {
	s.isClosed.Store(true)
	s.guests.Wait()
}

// visit takes one booking from its reservation to its end.
func (s *sale) visit(random *rand.Rand, booking oncelog.Event) {
	if !s.getsHold(booking) {
		return
	}
	pause := upTo(random, 3*ttl)
	time.Sleep(pause)
	isLate := pause > 2*ttl
	err := s.retry(s.confirm, booking, lostConfirmation)
	if errors.Is(err, oncelog.ErrOverLimit) {
		s.note(paidTooLate, isLate)
		if s.cancel != nil { // the guest has got their money back, and cancels too
			s.note(canceledNothing, errors.Is(s.retry(s.cancel, booking, lostCancellation), oncelog.ErrNotFound))
		}
		return
	}
	if !assert.NoError(s.t, err) { //nolint:testifylint // a guest has its own goroutine
		return
	}
	s.note(paidLate, isLate)
	s.take(booking)
	time.Sleep(upTo(random, ttl))
	if seatOf(booking) == erasedSeat {
		s.erase(booking)
		s.locked(func() { s.isErased = true })
		return
	}
	if s.cancel != nil {
		s.giveUp(random, booking)
	}
}

func (s *sale) getsHold(booking oncelog.Event) bool {
	if s.reserve == nil {
		return true
	}
	var isErased bool
	s.locked(func() { isErased = s.isErased && seatOf(booking) == erasedSeat })
	err := s.reserve(s.t.Context(), s.log, booking, ttl)
	if !errors.Is(err, oncelog.ErrOverLimit) {
		return assert.NoError(s.t, err)
	}
	s.note(lostRace, true)
	s.note(keptErased, isErased)
	return false
}

func (s *sale) take(booking oncelog.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seat := seatOf(booking)
	owner, wasSold := s.owners[seat]
	if owner != "" {
		s.soldTwice = append(s.soldTwice, fmt.Sprintf("seat %s belongs to %s and %s", seat, owner, booking.EventID))
	} else if wasSold {
		s.seen[resold]++
	}
	s.owners[seat] = booking.EventID
	s.seen[sold]++
}

// giveUp cancels a booking, and sometimes erases it. Then the payment and the cancellation both arrive again.
//
//nolint:testifylint // each guest has its own goroutine, where require must not be used
func (s *sale) giveUp(random *rand.Rand, booking oncelog.Event) {
	s.locked(func() { s.owners[seatOf(booking)] = "" })
	assert.NoError(s.t, s.retry(s.cancel, booking, lostCancellation))
	repeated := repeatedLate
	if random.IntN(8) == 0 {
		s.erase(booking)
		repeated = repeatedErased
	}
	time.Sleep(upTo(random, ttl))
	assert.ErrorIs(s.t, s.retry(s.confirm, booking, lostConfirmation), ErrClosed)
	assert.NoError(s.t, s.retry(s.cancel, booking, lostCancellation))
	s.note(repeated, true)
}

func (s *sale) erase(booking oncelog.Event) {
	key := booking.Key()
	if s.key != nil {
		key = s.key(booking)
	}
	stored, err := s.log.EventByKey(s.t.Context(), key)
	if err == nil {
		_, err = s.log.Erase(s.t.Context(), oncelog.Erasure{IDs: []uint64{stored.ID}})
	}
	if s.key != nil && errors.Is(err, oncelog.ErrNotFound) {
		return // another owner has erased the same event
	}
	assert.NoError(s.t, err)
}

// retry repeats a call until its outcome is known, and notes each lost reply.
func (s *sale) retry(call func(context.Context, *client.Client, oncelog.Event) error, booking oncelog.Event, lost string) error {
	for {
		err := call(s.t.Context(), s.log, booking)
		if !errors.Is(err, oncelog.ErrOutcomeUnknown) {
			return err
		}
		s.note(lost, true)
		time.Sleep(ttl)
	}
}

func (s *sale) note(what string, hasHappened bool) {
	if hasHappened {
		s.locked(func() { s.seen[what]++ })
	}
}

func (s *sale) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// awaitNext calls cause, and waits until a guest has seen something once more.
func (s *sale) awaitNext(what string, cause func()) {
	s.t.Helper()
	var before int
	s.locked(func() { before = s.seen[what] })
	cause()
	s.await(what, func() bool { return s.seen[what] > before })
}

// await keeps the sale going until a condition is true. It holds the lock while it checks.
func (s *sale) await(what string, condition func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(time.Hour); ; time.Sleep(100 * time.Millisecond) {
		s.mu.Lock()
		isMet, seen, soldTwice := condition(), maps.Clone(s.seen), slices.Clone(s.soldTwice)
		s.mu.Unlock()
		if isMet {
			return
		}
		require.Empty(s.t, soldTwice)
		require.True(s.t, time.Now().Before(deadline), "still waiting until %s, after %v", what, seen)
	}
}

func upTo(random *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(most)))
}
