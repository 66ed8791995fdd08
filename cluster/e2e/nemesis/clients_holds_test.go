package nemesis

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	holders = 24
	// Each round has fewer new jobs than there are holders. Each customer gets a new allowance after two
	// rounds, which isn't enough for all of its jobs.
	jobCustomers = 2
	// longTTL outlasts every run without a test clock, so only a settlement or a release can end such a hold.
	longTTL = oncelog.MaxHoldTTL
)

// jobs is a set of workers that race for the same keys and allowances. Each places a hold, and then settles
// it, releases it or vanishes. They use the spenders' meter, but other rows. The history has each attempt,
// for checkKeys and checkHolds.
type jobs struct{ *traffic }

// run sends requests until ctx ends, and returns when all of them have a response or have timed out.
func (j jobs) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	const first = testsOwn + 3 + spenders
	for i := range j.size.holders {
		running.Go(func() {
			w := jobWorker{spender{asker: j.asker(first + i)}}
			for sleep.For(ctx, spendingRound-j.elapsed()%spendingRound) {
				w.serve(ctx, w.nextJob())
			}
		})
	}
}

// jobWorker is one of the workers.
type jobWorker struct{ spender }

// nextJob returns the settlement of a job of this round. Sometimes it returns an earlier job, which may be
// paid, or whose hold may be about to expire. The key determines the row and the cost.
func (w *jobWorker) nextJob() history.Operation {
	round, number := int(w.elapsed()/spendingRound), w.random.IntN(w.size.holders/2)
	if w.random.IntN(3) == 0 {
		round = max(0, round-w.random.IntN(6))
	}
	o := history.Operation{Key: oncelog.Key{Topic: rig.UsageTopic, EventID: fmt.Sprintf("job-%d-%d", round, number)}, Payload: otherPayload}
	o.Row, o.Amount, o.Limit = fmt.Sprintf("j%d/%d", number%jobCustomers, round/2), 1+(round+7*number)%10, history.NoLimit
	return o
}

// serve makes one attempt at a job, under a new holder's name.
func (w *jobWorker) serve(ctx context.Context, job history.Operation) {
	if w.random.IntN(6) == 0 { // an event with a limit competes with the holds
		// Only a hold that was granted before the request began proves that there was no room.
		sleep.For(ctx, oneOf(w.random, 0, spendingRound/20, spendingRound/10))
		job.Limit = w.size.jobAllowance
		w.insist(ctx, func() bool { return w.attempt(ctx, []history.Operation{job}) })
		return
	}
	w.sent++
	hold := job
	hold.Holder, hold.TTL = fmt.Sprint(w.name, "-", w.sent), longTTL
	// A few estimates are too low.
	hold.Amount, hold.Limit = job.Amount-1+w.random.IntN(7), w.size.jobAllowance
	vanishes := w.random.IntN(5) == 0
	if vanishes || w.random.IntN(4) == 0 {
		hold.TTL = rig.Between(w.random, oncelog.MinHoldTTL, 2*time.Second).Round(time.Millisecond)
	}
	if !w.isGranted(ctx, hold) {
		return
	}
	w.work(ctx, hold)
	switch {
	case vanishes:
	case w.random.IntN(3) == 0:
		w.insist(ctx, func() bool { return w.release(ctx, hold) })
	default:
		w.insist(ctx, func() bool { return w.attempt(ctx, []history.Operation{job}) })
	}
	if w.random.IntN(4) == 0 {
		w.readRow(ctx, job.Row)
	}
}

// work takes some time, and may renew or raise the hold, or compete with it. A few jobs outlast a short TTL, or a fault.
func (w *jobWorker) work(ctx context.Context, hold history.Operation) {
	longest := spendingRound / 3
	if w.random.IntN(6) == 0 {
		longest = 4 * time.Second
	}
	sleep.For(ctx, rig.Between(w.random, 0, longest))
	switch w.random.IntN(3) {
	case 0:
		hold.Amount = max(0, hold.Amount-2+w.random.IntN(7))
		w.isGranted(ctx, hold)
	case 1:
		w.compete(ctx, hold)
	}
}

// compete publishes another event in the row of a hold. It needs about as much room as the hold leaves, because a limit
// most easily goes wrong at its edge.
func (w *jobWorker) compete(ctx context.Context, hold history.Operation) {
	rival := history.Operation{Key: oncelog.Key{Topic: rig.UsageTopic, EventID: "rival-" + hold.Holder}, Payload: otherPayload}
	rival.Row, rival.Amount, rival.Limit = hold.Row, max(1, hold.Limit-hold.Amount+w.random.IntN(3)), hold.Limit
	w.insist(ctx, func() bool { return w.attempt(ctx, []history.Operation{rival}) })
}

// insist repeats a request until its outcome is known, or ctx ends. It also ignores one response in ten, as
// if it was lost. The history still has that response.
func (w *jobWorker) insist(ctx context.Context, isKnown func() bool) {
	for (!isKnown() || w.random.IntN(10) == 0) && sleep.For(ctx, rig.Between(w.random, 0, spendingRound)) {
	}
}

// isGranted insists on a hold, and reports whether any attempt was granted.
func (w *jobWorker) isGranted(ctx context.Context, hold history.Operation) (granted bool) {
	w.insist(ctx, func() bool {
		answer := w.hold(ctx, hold)
		granted = granted || answer == history.Granted
		return answer != history.Unknown && answer != history.NotApplied
	})
	return granted
}

// request lets send make one request about a hold to a random node, and records it.
func (w *jobWorker) request(ctx context.Context, what history.Request, hold history.Operation, send func(context.Context, *cluster.Node, *history.Operation)) history.Outcome {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.patiences[w.random.IntN(len(w.patiences))])
	defer cancel()
	n := w.node()
	o := w.begin(n, what)
	o.Key, o.Spending, o.Holding = hold.Key, hold.Spending, hold.Holding
	send(ctx, n, &o)
	o.Back = w.Now()
	w.Add(o)
	return o.Outcome
}

// hold asks for a hold once.
func (w *jobWorker) hold(ctx context.Context, hold history.Operation) history.Outcome {
	return w.request(ctx, history.AskHold, hold, func(ctx context.Context, n *cluster.Node, o *history.Operation) {
		grant, err := n.Client().Hold(ctx, oncelog.Hold{Event: meteredEvent(o), Holder: o.Holder, TTL: o.TTL})
		over, isOver := errors.AsType[*oncelog.OverLimitError](err)
		stored, isStored := errors.AsType[*oncelog.AlreadyStoredError](err)
		switch {
		case err == nil:
			o.Outcome = history.Granted
			w.noteLeft(o, grant.Totals, grant.Left)
		case isOver && over.Hold:
			o.Outcome = history.NoRoom
			w.noteLeft(o, over.Totals, over.Left)
		case isOver:
			o.Outcome = history.Refused
		case isStored:
			o.Outcome, o.ID = history.Paid, stored.ID
		case errors.Is(err, oncelog.ErrAlreadyHeld):
			o.Outcome = history.Taken
		case errors.Is(err, oncelog.ErrNotReady): // a new node doesn't know yet that all nodes support holds
			o.Outcome = history.NotApplied
		default:
			o.Outcome = w.outcome(err)
		}
	})
}

// noteLeft records the total in a response, and the held sum that follows from what is left.
func (w *jobWorker) noteLeft(o *history.Operation, totals, left oncelog.MeterTotals) {
	w.noteTotal(o, totals.Of(rig.UsageMeter.Name))
	o.Held, o.HasHeld = o.Limit-o.Total-w.number(o, left.Of(rig.UsageMeter.Name)), true
}

// release asks once to release a hold, and reports whether that surely worked.
func (w *jobWorker) release(ctx context.Context, hold history.Operation) bool {
	hold.Amount, hold.TTL = 0, 0
	return history.Released == w.request(ctx, history.AskRelease, hold, func(ctx context.Context, n *cluster.Node, o *history.Operation) {
		switch err := n.Client().Release(ctx, o.Key, o.Holder); {
		case err == nil:
			o.Outcome = history.Released
		case errors.Is(err, oncelog.ErrUnavailable):
			o.Outcome = history.Unknown
		default:
			o.Outcome = w.outcome(err)
		}
	})
}

// requireSettled checks at each node that nothing stays held, and that each total is what was settled. The
// history must show all stored events.
func (j jobs) requireSettled(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	rows := history.Rows(j.All())
	require.NoError(t, releaseLeftovers(t.Context(), c, rows))
	for _, n := range c.Alive() {
		require.NoError(t, c.Await(t.Context(), "all holds to end", func(context.Context) error {
			if open := holdsMetric(t, n, "open"); open > 0 {
				return fmt.Errorf("%s has %d open holds", n, open)
			}
			return nil
		}))
		for name, r := range rows {
			if len(r.Holds) == 0 {
				continue
			}
			totals, err := n.Client().MeterTotals(t.Context(), rig.UsageMeter.Name, rowQuery(name), oncelog.Linearizable)
			require.NoError(t, err)
			require.Len(t, totals.Rows, 1)
			require.Equal(t, strconv.Itoa(r.Totals[len(r.Stored)]), totals.Rows[0].Values[0].String(), "%s: the total of %s", n, name)
			require.Equal(t, "0", totals.Rows[0].Values[1].String(), "%s: what stays held in %s", n, name)
		}
	}
}

// checkEveryOutcome returns an error unless the workers have got every response, and holds have ended in every way.
func (j jobs) checkEveryOutcome(t *testing.T, c *cluster.Cluster) error {
	t.Helper()
	for _, answer := range []history.Outcome{history.Granted, history.NoRoom, history.Taken, history.Paid, history.Released} {
		if j.Count(answer) == 0 {
			return fmt.Errorf("no worker got the response %q", answer)
		}
	}
	for _, end := range []string{"settled", "released", "expired"} {
		if holdsMetric(t, c.Alive()[0], `total{outcome="`+end+`"}`) == 0 {
			return fmt.Errorf("no hold was %s", end)
		}
	}
	return nil
}

// releaseLeftovers releases each hold with a long TTL that may rightly be open, because the run ended
// during its job, or because a response was lost. All other holds must end without help.
func releaseLeftovers(ctx context.Context, c *cluster.Cluster, rows map[string]*history.Row) error {
	var releasing errgroup.Group
	releasing.SetLimit(holders)
	for _, r := range rows {
		for _, h := range r.Holds {
			if h.TTL != longTTL || !h.MayBeOpen(history.Never, r.ByKey[h.Key]) {
				continue
			}
			releasing.Go(func() error {
				return c.Await(ctx, "a release", func(ctx context.Context) error {
					return c.Alive()[0].Client().Release(ctx, h.Key, h.Holder)
				})
			})
		}
	}
	return releasing.Wait()
}

// holdsMetric returns the value of the metric whose name continues after "oncelog_holds_".
func holdsMetric(t *testing.T, n *cluster.Node, rest string) int {
	t.Helper()
	return intMetric(t, n, "oncelog_holds_"+rest)
}

// intMetric returns the value of a metric. The name includes its labels.
func intMetric(t *testing.T, n *cluster.Node, name string) int {
	t.Helper()
	found := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + ` (.*)`).FindStringSubmatch(rig.Metrics(t, n))
	require.NotNil(t, found, name)
	value, err := strconv.ParseFloat(found[1], 64)
	require.NoError(t, err)
	return int(value)
}

// String describes what was checked.
func (j jobs) String() string {
	lost := 0
	for _, o := range j.All() {
		if o.Holder != "" && o.Outcome == history.Unknown {
			lost++
		}
	}
	return fmt.Sprintf("holds: granted %d, no room %d, held by another %d, already stored %d; releases: %d; without a response: %d",
		j.Count(history.Granted), j.Count(history.NoRoom), j.Count(history.Taken), j.Count(history.Paid), j.Count(history.Released), lost)
}
