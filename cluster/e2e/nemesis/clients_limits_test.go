package nemesis

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	spenders = 64
	// All spenders send at the start of each round, so that they race. Each customer gets a new allowance
	// after two rounds, which is used up early in the second one.
	spendingRound = 500 * time.Millisecond
	customers     = 3
	allowance     = 120
	// meterTimeout limits each request for a meter.
	meterTimeout = 4 * time.Second
)

// recountMeter is built again and again. It has the large events too, so that this takes several steps.
var recountMeter = oncelog.Meter{
	Name: "recount", Topics: []string{rig.UsageTopic, trafficTopic}, Sum: "amount", By: []string{"topic", "row"},
	Also: oncelog.MeterFunctions{Min: []string{"amount"}, Max: []string{"amount"}, Avg: []string{"amount"}, Last: []string{"amount"}},
}

// allowances is a set of publishers that race for a few allowances, and retry until they know the
// outcome. The history has each attempt, for checkLimits. Meanwhile, another client keeps building a
// meter, and compares it with a scan.
type allowances struct {
	*traffic
	// built counts the meters that were compared with a scan.
	built int
}

// start creates the meter for the limits.
func (al *allowances) start(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "a meter", func(ctx context.Context) error {
		_, err := c.Nodes()[0].Client().CreateMeter(ctx, rig.UsageMeter)
		return err
	}))
}

// run sends requests until ctx ends, and returns when all of them have a response or have timed out.
func (al *allowances) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	const first = testsOwn + 2
	for i := range al.size.spenders {
		running.Go(func() {
			s := spender{asker: al.asker(first + i)}
			for sleep.For(ctx, spendingRound-al.elapsed()%spendingRound) {
				s.spend(ctx)
			}
		})
	}
	for a := al.asker(first + spenders); sleep.For(ctx, rig.Between(a.random, time.Second, 5*time.Second)); {
		if a.recount(ctx) {
			al.built++
		}
	}
}

// spender is one of the publishers.
type spender struct {
	*asker
	// sent counts its events.
	sent int
}

// spend publishes an event or a small batch until its outcome is known. Now and then, it repeats that
// with other limits, or reads a total.
func (s *spender) spend(ctx context.Context) {
	ops := []history.Operation{s.nextCharge()}
	for s.random.IntN(6) == 0 {
		ops = append(ops, s.nextCharge())
	}
	for !s.attempt(ctx, ops) {
		if !sleep.For(ctx, rig.Between(s.random, 0, spendingRound)) {
			return
		}
	}
	switch s.random.IntN(8) {
	case 0:
		for i := range ops {
			ops[i].Limit = []int{0, 1000 * allowance, history.NoLimit}[s.random.IntN(3)]
		}
		s.attempt(ctx, ops)
	case 1:
		s.readRow(ctx, ops[0].Row)
	}
}

// nextCharge returns a new event's operation. One in ten is a refund.
func (s *spender) nextCharge() history.Operation {
	s.sent++
	o := history.Operation{Key: oncelog.Key{Topic: rig.UsageTopic, EventID: fmt.Sprint(s.name, "-", s.sent)}, Payload: otherPayload}
	o.Row = fmt.Sprintf("c%d/%d", s.random.IntN(customers), s.elapsed()/(2*spendingRound))
	// Fewer spenders spend more each, so that they still reach the limit.
	o.Amount, o.Limit = 1+s.random.IntN(10*spenders/s.size.spenders), allowance+s.random.IntN(3)
	if s.random.IntN(10) == 0 {
		o.Amount = -o.Amount
	}
	return o
}

// attempt sends events to a random node once, and reports whether their outcome is known.
func (s *spender) attempt(ctx context.Context, charges []history.Operation) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.patiences[s.random.IntN(len(s.patiences))])
	defer cancel()
	events := make([]oncelog.Event, len(charges))
	for i := range charges {
		events[i] = meteredEvent(&charges[i])
	}
	n := s.node()
	request := s.begin(n, history.AskPublish)
	receipts, err := send(ctx, n, events)
	if errors.Is(err, oncelog.ErrOverLimit) {
		err = nil // the receipt says that too
	}
	request.Back, request.Outcome = s.Now(), s.outcome(err)
	for i, c := range charges {
		o := request
		o.Key, o.Payload, o.Spending = c.Key, c.Payload, c.Spending
		if err == nil {
			s.acknowledge(&o, receipts[i])
		}
		if err == nil && c.Limit != history.NoLimit {
			s.noteTotal(&o, receipts[i].Totals.Of(rig.UsageMeter.Name))
		}
		s.Add(o)
	}
	return err == nil
}

// meteredEvent returns the event of an operation. All have the same timestamp, so a settlement has its hold's.
func meteredEvent(o *history.Operation) oncelog.Event {
	e := rig.Event(o.Key.Topic, o.Key.EventID)
	e.Payload = fmt.Appendf(nil, `{"row":%q,"amount":%d}`, o.Row, o.Amount)
	if o.Limit != history.NoLimit {
		e.Limits = oncelog.Limits{rig.UsageMeter.Name: json.Number(strconv.Itoa(o.Limit))}
	}
	return e
}

func (s *spender) noteTotal(o *history.Operation, text string) {
	o.Total, o.HasTotal = s.number(o, text), true
}

// number parses a number in the response to an operation.
func (s *spender) number(o *history.Operation, text string) int {
	number, err := strconv.Atoi(text)
	if err != nil {
		s.fault(fmt.Errorf("the response to %s: %w", o, err))
	}
	return number
}

// rowQuery asks for a row's total and held sum, even if the row has no events.
func rowQuery(row string) oncelog.MeterQuery {
	return oncelog.MeterQuery{Where: []string{"row=" + row}, Held: true, Empty: true}
}

// readRow reads a row's total and held sum at a random node.
func (s *spender) readRow(ctx context.Context, row string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), meterTimeout)
	defer cancel()
	n, q := s.node(), rowQuery(row)
	o := s.begin(n, history.AskTotal)
	totals, err := n.Client().MeterTotals(ctx, rig.UsageMeter.Name, q, s.reads)
	if err != nil {
		s.unavailable(err)
		return
	}
	o.Back, o.Outcome, o.Row, o.HasTotal = s.Now(), history.Totaled, row, true
	for _, r := range totals.Rows {
		s.noteTotal(&o, r.Values[0].String())
		o.Held, o.HasHeld = s.number(&o, r.Values[1].String()), true
	}
	s.Add(o)
}

// recount builds recountMeter, compares it with a scan, and removes it. It reports whether it got as far as
// the comparison.
func (a *asker) recount(ctx context.Context) bool {
	// A request that has timed out may still create or remove the meter later. So each attempt creates it.
	compared := a.insist(ctx, func(ctx context.Context, n *cluster.Node) error {
		if _, err := n.Client().CreateMeter(ctx, recountMeter); err != nil {
			return err
		}
		return a.compareWithScan(ctx, n, &recountMeter)
	})
	a.insistOnRemoval(ctx, recountMeter.Name)
	return compared
}

// insist sends a request to random nodes until it succeeds. It returns false if ctx ends first.
func (a *asker) insist(ctx context.Context, request func(context.Context, *cluster.Node) error) bool {
	for ; ctx.Err() == nil; sleep.For(ctx, 100*time.Millisecond) {
		limited, cancel := context.WithTimeout(ctx, meterTimeout)
		err := request(limited, a.node())
		if cancel(); err == nil {
			return true
		}
	}
	return false
}

func (a *asker) insistOnRemoval(ctx context.Context, meter string) {
	a.insist(ctx, func(ctx context.Context, n *cluster.Node) error {
		if err := n.Client().RemoveMeter(ctx, meter); !errors.Is(err, oncelog.ErrNotFound) {
			return err
		}
		return nil
	})
}

// compareWithScan records a fault unless a meter's rows equal a scan of the same events. It returns an
// error if it can't read them.
func (tr *traffic) compareWithScan(ctx context.Context, n *cluster.Node, m *oncelog.Meter) error {
	all := oncelog.MeterQuery{Also: !m.Also.IsZero()}
	rows, err := n.Client().MeterTotals(ctx, m.Name, all, oncelog.Linearizable)
	if err != nil {
		return err
	}
	same := m.AggregationFor(&all)
	same.Topics, same.Before = m.Topics, rows.Through+1
	scan, err := n.Client().Aggregate(ctx, same, oncelog.Linearizable)
	if err == nil && (rows.Count != scan.Count || !reflect.DeepEqual(rows.Rows, scan.Rows)) {
		tr.fault(fmt.Errorf("%s: through %d, the meter %s differs from the scan: %d events in %d rows, and %d in %d",
			n, rows.Through, m.Name, rows.Count, len(rows.Rows), scan.Count, len(scan.Rows)))
	}
	return err
}

// requireCounted checks the meter of the limits at each node. The history must show all stored events.
func (al *allowances) requireCounted(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	_, refused, open := al.outcomes()
	for _, n := range c.Alive() {
		require.NoError(t, al.compareWithScan(t.Context(), n, &rig.UsageMeter))
		m, err := n.Client().Meter(t.Context(), rig.UsageMeter.Name, oncelog.Linearizable)
		require.NoError(t, err)
		require.GreaterOrEqual(t, m.Refused, refused, "each refused event is counted")
		require.LessOrEqual(t, m.Refused, refused+open, "no refused event is counted twice")
	}
	require.NoError(t, al.err())
}

// outcomes counts the meter's events, including settlements.
// open counts those that were never stored, but may be refused.
func (al *allowances) outcomes() (stored, refused, open uint64) {
	for _, r := range history.Rows(al.All()) {
		for _, c := range r.Charges {
			switch {
			case c.ID != 0:
				stored++
			case c.IsRefused:
				refused++
			default:
				open++
			}
		}
	}
	return stored, refused, open
}

// String describes what was checked.
func (al *allowances) String() string {
	stored, refused, open := al.outcomes()
	return fmt.Sprintf("events with a limit, and settlements: stored %d, refused %d, unknown %d; totals read: %d; meters built: %d",
		stored, refused, open, al.Count(history.Totaled), al.built)
}
