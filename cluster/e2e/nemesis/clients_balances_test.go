package nemesis

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	payers = 18
	// walletRounds is how many rounds a customer is active.
	walletRounds = 12
)

// wallets is a set of clients that race for a few balances with grants, usage, refunds and holds. The common
// history has their keys. What they learn about balances is in sightings, for history.CheckBalances.
type wallets struct {
	*traffic
	// acknowledged is the position of a recently acknowledged event.
	acknowledged atomic.Uint64
	// rebuiltReads counts the reads of balances that were built during the faults.
	rebuiltReads int
	// isRevised means that a change of the balance was acknowledged. earlyChanges counts the changes that got not_ready.
	isRevised    atomic.Bool
	earlyChanges int

	// guard guards the fields below.
	guard     sync.Mutex
	sightings []history.Sighting
	// unfinished has the events that had no outcome when the run ended.
	unfinished []oncelog.Event
}

func (w *wallets) start(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "a balance", func(ctx context.Context) error {
		_, err := c.Nodes()[0].Client().CreateMeter(ctx, history.WalletMeter)
		return err
	}))
}

// run sends requests until ctx ends, and returns when all of them have a response or have timed out.
func (w *wallets) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { w.rebuild(ctx) })
	running.Go(func() { w.change(ctx) })
	for i := range w.size.payers {
		running.Go(func() {
			for p := w.payer(i); sleep.For(ctx, spendingRound-w.elapsed()%spendingRound); {
				p.act(ctx)
			}
		})
	}
}

// payer is one of the clients.
type payer struct {
	jobWorker
	wallets *wallets
}

func (w *wallets) payer(i int) *payer {
	return &payer{jobWorker{spender{asker: w.asker(testsOwn + 3 + spenders + holders + i)}}, w}
}

// act grants, uses or refunds an amount, and sometimes reads the balance.
func (p *payer) act(ctx context.Context) {
	generation := int(p.elapsed() / spendingRound / walletRounds)
	b := history.Booking{Customer: fmt.Sprint("w", generation), Amount: 1 + p.random.IntN(9), Day: p.random.IntN(walletDays), Sent: p.Now()}
	// A settlement only surely fits if nothing lowers the room of its hold. So the customers with holds get no
	// negative amounts and no overdraft, and use one day. A test clock could end any hold before its settlement.
	holds := p.random.IntN(3) == 0 && !p.hasTestClock
	if holds {
		b.Customer, b.Day = fmt.Sprint("h", generation), 1
	} else if b.Limit = 5 * p.random.IntN(2); p.random.IntN(4) == 0 {
		b.Amount = -b.Amount
	}
	switch choice := p.random.IntN(10); {
	case choice == 0:
		b.Expires = oncelog.Never
	case choice < 3:
		starts := p.random.IntN(walletDays)
		b.Starts, b.Expires = history.WalletDay(starts).Format(time.RFC3339), history.WalletDay(starts+1+p.random.IntN(2)).Format(time.RFC3339)
	}
	if !holds && p.random.IntN(2) == 0 {
		// With several customers, some allowances expire before they are used up.
		b.Customer = fmt.Sprint("n", generation, "-", p.random.IntN(4))
		p.moveToThePresent(&b)
	}
	b.Revised = b.Expires == "" && p.random.IntN(2) == 0 && p.wallets.isRevised.Load()
	p.sent++
	e := b.Event(fmt.Sprint(p.name, "-", p.sent))
	if holds && b.Expires == "" {
		// Even a hold that seems refused is settled, with 0, because a delayed attempt may have been granted.
		if !p.holds(ctx, e) {
			b.Amount = 0
		}
		e = b.Event(e.EventID)
		e.Limits = nil
	}
	isKnown, after := false, p.wallets.acknowledged.Load()
	p.insist(ctx, func() bool { isKnown = p.book(ctx, e, after); return isKnown })
	if !isKnown {
		p.wallets.note(func() { p.wallets.unfinished = append(p.wallets.unfinished, e) })
	} else if p.random.IntN(3) == 0 {
		_ = p.wallets.look(ctx, p.node(), history.WalletMeter.Name, b) // other clients check the errors of reads
	}
}

// moveToThePresent changes a booking's times, because thresholds only see the allowances that are valid when an event is
// stored. Most of these expire while their customer is active. The others outlast any wrong clock.
func (p *payer) moveToThePresent(b *history.Booking) {
	b.At = p.date().UTC().Truncate(time.Second)
	if b.Starts != "" {
		length := []time.Duration{time.Second, time.Second, 2 * time.Second, 1000 * time.Hour}[p.random.IntN(4)]
		b.Starts, b.Expires = b.At.Format(time.RFC3339), b.At.Add(length).Format(time.RFC3339)
	}
}

func (w *wallets) note(change func()) {
	w.guard.Lock()
	defer w.guard.Unlock()
	change()
}

func (p *payer) holds(ctx context.Context, estimate oncelog.Event) bool {
	ctx, cancel := context.WithTimeout(ctx, meterTimeout)
	defer cancel()
	_, err := p.node().Client().Hold(ctx, oncelog.Hold{Event: estimate, Holder: "payer", TTL: longTTL})
	if errors.Is(err, oncelog.ErrInvalid) {
		p.fault(fmt.Errorf("a hold on the balance: %w", err))
	}
	return err == nil
}

// book sends an event to a random node once, and reports whether its outcome is known. after is a position
// that was acknowledged before the first attempt.
func (p *payer) book(ctx context.Context, e oncelog.Event, after uint64) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.patiences[p.random.IntN(len(p.patiences))])
	defer cancel()
	n, b := p.node(), history.BookingOf(&e)
	o := p.begin(n, history.AskPublish)
	receipt, err := publishOne(ctx, n, e)
	o.Key, o.Payload, o.Back = e.Key(), otherPayload, p.Now()
	defer func() { p.Add(o) }()
	switch {
	case errors.Is(err, oncelog.ErrInvalid) && b.Starts != "" && b.Amount < 0:
		o.Outcome = history.Unknown // the client may have made an earlier attempt
	case receipt.MeterRemoved:
		p.fault(fmt.Errorf("a booking that fits each revision: %w", err))
	case errors.Is(err, oncelog.ErrOverLimit):
		p.acknowledge(&o, receipt)
		p.wallets.note(func() {
			p.wallets.sightings = append(p.wallets.sightings, history.Sighting{Booking: b, After: after, Back: o.Back})
		})
	case err == nil:
		p.acknowledge(&o, receipt)
		p.wallets.acknowledged.Store(receipt.ID)
	default:
		o.Outcome = p.outcome(err)
		return false
	}
	return true
}

// look reads the balance of a booking's customer at its timestamp.
func (w *wallets) look(ctx context.Context, n *cluster.Node, name string, b history.Booking) error {
	ctx, cancel := context.WithTimeout(ctx, meterTimeout)
	defer cancel()
	q := oncelog.MeterQuery{Where: []string{"customer=" + b.Customer}, At: b.Timestamp(), Empty: true}
	totals, err := n.Client().MeterTotals(ctx, name, q, oncelog.Linearizable)
	if err == nil {
		w.note(func() {
			w.sightings = append(w.sightings, history.Sighting{Booking: b, After: totals.Through, Read: totals.Rows[0].Balance})
		})
	}
	return err
}

// finish sends the events that have no outcome yet, so that no hold stays open.
func (w *wallets) finish(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	p := w.payer(payers)
	for _, e := range w.unfinished {
		require.NoError(t, c.Await(t.Context(), "the outcome of "+e.EventID, func(ctx context.Context) error {
			if !p.book(ctx, e, 0) {
				return oncelog.ErrOutcomeUnknown
			}
			return nil
		}))
	}
	w.finishChange(t, c)
}

// requireBalanced reads each balance at each node, and checks all that the clients saw against the log.
func (w *wallets) requireBalanced(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	var log []oncelog.Record
	customers := make(map[string]history.Booking)
	for r, err := range c.Alive()[0].Client().Events(t.Context(), oncelog.Query{Topics: history.RevisedWallet.AllTopics()}, oncelog.Linearizable) {
		require.NoError(t, err)
		b := history.BookingOf(&r.Event)
		log, customers[b.Customer] = append(log, r), b
	}
	for _, b := range customers {
		require.NoError(t, c.Await(t.Context(), "the balance of "+b.Customer, func(ctx context.Context) error {
			return poll.Each(c.Alive(), func(n *cluster.Node) error { return w.look(ctx, n, history.WalletMeter.Name, b) })
		}))
	}
	require.NoError(t, history.CheckBalances(log, w.sightings))
	w.requireSameMonths(t, c, log)
	w.requireRevised(t, c, customers)
}

// String describes what was checked.
func (w *wallets) String() string {
	return fmt.Sprintf("balances: %d reads and refusals, %d of them on rebuilt balances; changes that got not_ready: %d",
		len(w.sightings), w.rebuiltReads, w.earlyChanges)
}

// The days are in the past and come in random order, so much of the usage needs archived allowances.
const walletDays = 4
