package nemesis

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

const racers = 8

// rateLimit is a meter whose rows expire, and how long the racers use it.
type rateLimit struct {
	window, keep, lasts time.Duration
	most                uint64
}

// rateLimits take turns. Short windows expire more often during a fault. Each turn has a new meter, because the
// horizon stays ahead if most clocks were ahead for longer than the keep.
var rateLimits = []rateLimit{
	{window: time.Second, keep: 2 * time.Second, lasts: 30 * time.Second, most: 3},
	{window: time.Minute, keep: 10 * time.Second, lasts: 150 * time.Second, most: 100},
	{window: 2 * time.Second, keep: 5 * time.Second, lasts: 40 * time.Second, most: 6},
}

// rates is a set of publishers that race for a limit per window, with timestamps on both sides of the horizon. Another
// client compares the meter with a scan, which still has the events of the expired windows.
type rates struct {
	*asker
	races []*race
	// These count the comparisons, the reads of expired windows, the horizons seen, and the events that were too late.
	compared, gone, horizons int
	late                     atomic.Int64
	// full counts the rows that have reached their limit.
	full int
}

// race is one turn.
type race struct {
	rateLimit
	meter oncelog.Meter
	// horizon is the latest horizon that a read has shown.
	horizon atomic.Pointer[time.Time]
}

func (r *rates) run(ctx context.Context) {
	for turn := 0; ctx.Err() == nil; turn++ {
		limit, name := rateLimits[turn%len(rateLimits)], fmt.Sprint("rate", turn)
		c := &race{rateLimit: limit, meter: oncelog.Meter{
			Name: name, Topics: []string{name}, By: []string{"customer"}, Window: limit.window.String(), Keep: limit.keep.String(),
		}}
		r.races = append(r.races, c)
		created := r.insist(ctx, func(ctx context.Context, n *cluster.Node) error {
			m, err := n.Client().CreateMeter(ctx, c.meter)
			c.horizon.Store(&m.Horizon)
			return err
		})
		if created {
			r.runRace(ctx, c)
		}
		r.insistOnRemoval(ctx, name)
	}
}

func (r *rates) runRace(ctx context.Context, c *race) {
	ctx, stop := context.WithTimeout(ctx, c.lasts)
	defer stop()
	var running sync.WaitGroup
	defer running.Wait()
	for i := range r.size.racers {
		running.Go(func() {
			a := r.traffic.asker(r.name + 1 + i)
			for n := 0; sleep.For(ctx, rig.Between(a.random, 0, 400*time.Millisecond)); n++ {
				r.call(ctx, a, c, fmt.Sprint(i, "-", n))
			}
		})
	}
	for sleep.For(ctx, rig.Between(r.random, 0, 500*time.Millisecond)) {
		reading, cancel := context.WithTimeout(ctx, meterTimeout)
		r.compareKept(reading, c)
		r.compareOne(reading, c)
		cancel()
	}
}

// near returns a time that is kept, has just expired, or is about to.
func (c *race) near(a *asker) time.Time {
	return c.horizon.Load().Add(rig.Between(a.random, -c.window/4, c.keep+c.window))
}

// call publishes an event with a limit once.
func (r *rates) call(ctx context.Context, a *asker, c *race, id string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), meterTimeout)
	defer cancel()
	e, n := rig.Event(c.meter.Name, id), a.node()
	e.Timestamp, e.Payload = c.near(a), fmt.Appendf(nil, `{"customer":%d}`, a.random.IntN(customers))
	e.Limits = oncelog.Limits{c.meter.Name: json.Number(fmt.Sprint(c.most))}
	o := a.begin(n, history.AskPublish)
	receipt, err := publishOne(ctx, n, e)
	o.Key, o.Payload, o.Back = e.Key(), otherPayload, a.Now()
	switch {
	case errors.Is(err, oncelog.ErrInvalid) && strings.Contains(err.Error(), "no longer keeps"), receipt.WindowExpired:
		r.late.Add(1)
		o.Outcome = history.NotApplied
	case errors.Is(err, oncelog.ErrOverLimit):
		o.Outcome = history.NotApplied // so the key must never be found
	case err != nil:
		o.Outcome = a.outcome(err)
	default:
		a.acknowledge(&o, receipt)
	}
	a.Add(o)
}

// compareKept reads all windows that are kept.
func (r *rates) compareKept(ctx context.Context, c *race) {
	n := r.node()
	totals, err := n.Client().MeterTotals(ctx, c.meter.Name, oncelog.MeterQuery{}, oncelog.Linearizable)
	if err != nil {
		return
	}
	var horizon time.Time
	if len(totals.Warnings) > 0 {
		horizon, _ = time.Parse(time.RFC3339, totals.Warnings[0].Value)
	}
	switch before := *c.horizon.Load(); {
	case horizon.Before(before):
		r.fault(fmt.Errorf("%s: the horizon of %s was at %s, and now its warnings are %v", n, c.meter.Name, before, totals.Warnings))
	case horizon.After(before):
		c.horizon.Store(&horizon)
		r.horizons++
	}
	r.compare(ctx, n, c, totals, oncelog.Query{Since: horizon})
}

// compareOne reads a window near the horizon.
func (r *rates) compareOne(ctx context.Context, c *race) {
	n, start := r.node(), c.near(r.asker).Add(-c.window/2).Truncate(c.window)
	totals, err := n.Client().MeterTotals(ctx, c.meter.Name, oncelog.MeterQuery{At: start}, oncelog.Linearizable)
	switch {
	case errors.Is(err, oncelog.ErrExpired):
		r.gone++
	case err == nil:
		r.compare(ctx, n, c, totals, oncelog.Query{Since: start, Until: start.Add(c.window)})
	}
}

// compare records a fault unless the totals equal a scan of a time range.
func (r *rates) compare(ctx context.Context, n *cluster.Node, c *race, totals oncelog.Totals, times oncelog.Query) {
	same := c.meter.Aggregation()
	same.Query = times
	same.Topics, same.Before = c.meter.Topics, totals.Through+1
	scan, err := n.Client().Aggregate(ctx, same, oncelog.Linearizable)
	if err != nil {
		return
	}
	r.compared++
	if !reflect.DeepEqual(totals.Rows, scan.Rows) {
		r.fault(fmt.Errorf("%s: through %d, the meter %s has %v since %s, and the scan %v",
			n, totals.Through, c.meter.Name, totals.Rows, times.Since, scan.Rows))
	}
}

// requireWithinLimits scans all windows, including the expired ones.
func (r *rates) requireWithinLimits(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	for _, race := range r.races {
		all := race.meter.Aggregation()
		all.Topics = race.meter.Topics
		scan, err := c.Alive()[0].Client().Aggregate(t.Context(), all, oncelog.Linearizable)
		require.NoError(t, err)
		for _, row := range scan.Rows {
			require.LessOrEqual(t, row.Count, race.most, "%s: %v", race.meter.Name, row)
			if row.Count == race.most {
				r.full++
			}
		}
	}
}

// String describes what was checked.
func (r *rates) String() string {
	return fmt.Sprintf("meters whose rows expire: %d, with %d horizons; reads that equal the scan: %d; of expired windows: %d; late events: %d",
		len(r.races), r.horizons, r.compared, r.gone, r.late.Load())
}
