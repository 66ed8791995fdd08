package nemesis

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// trafficMeter has rows that change during the whole run. The rows of the other clients only last for seconds, so they
// would hardly show what a node remembers from before a fault.
var trafficMeter = oncelog.Meter{
	Name: "traffic", Topics: []string{trafficTopic}, Sum: "variant", By: []string{"source"},
	Also: oncelog.MeterFunctions{Max: []string{"variant"}},
}

// dashboard is a client that counts the traffic's events in two ways: with a meter, and with totals that each continue
// where the last one has ended, at any node.
type dashboard struct {
	*asker
	// count is the number of events up to the position through.
	count, through uint64
}

func (d *dashboard) start(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "the traffic's meter", func(ctx context.Context) error {
		_, err := c.Alive()[0].Client().CreateMeter(ctx, trafficMeter)
		return err
	}))
}

func (d *dashboard) run(ctx context.Context) {
	for sleep.For(ctx, rig.Between(d.random, 0, time.Second)) {
		_ = d.update(ctx, d.node(), oneOf(d.random, oncelog.Linearizable, oncelog.Stale)) // other clients check the errors of reads
	}
}

// update adds the events since the last update.
func (d *dashboard) update(ctx context.Context, n *cluster.Node, c oncelog.Consistency) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	since := oncelog.Query{Topics: trafficMeter.Topics, After: d.through}
	totals, err := n.Client().Aggregate(ctx, oncelog.Aggregation{Query: since}, c)
	if err != nil {
		return err
	}
	d.count += totals.Count
	d.through = totals.Through
	return nil
}

// requireExact requires that both ways have counted each event once.
func (d *dashboard) requireExact(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	for _, n := range c.Alive() {
		require.NoError(t, c.Await(t.Context(), "the traffic's totals", func(ctx context.Context) error {
			return d.compareWithScan(ctx, n, &trafficMeter)
		}))
	}
	n := c.Alive()[0]
	require.NoError(t, c.Await(t.Context(), "the last update", func(ctx context.Context) error { return d.update(ctx, n, oncelog.Linearizable) }))
	all := oncelog.Query{Topics: trafficMeter.Topics, Before: d.through + 1}
	totals, err := n.Client().Aggregate(t.Context(), oncelog.Aggregation{Query: all}, oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, totals.Count, d.count, "the sum of the continued totals")
}
