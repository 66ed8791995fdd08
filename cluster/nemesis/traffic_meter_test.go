package nemesis

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

// trafficMeter has a few rows that change during the whole run. The rows of the other clients only last for seconds, so
// they would hardly show what a node remembers from before a fault.
var trafficMeter = oncelog.Meter{Name: "traffic", Topics: []string{trafficTopic}, Sum: "variant", By: []string{"variant"}}

func (tr *traffic) startMeter(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	require.NoError(t, c.Await(t.Context(), "the traffic's meter", func(ctx context.Context) error {
		_, err := c.Alive()[0].Client().CreateMeter(ctx, trafficMeter)
		return err
	}))
}

func (tr *traffic) requireMetered(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	for _, n := range c.Alive() {
		require.NoError(t, c.Await(t.Context(), "the traffic's totals", func(ctx context.Context) error {
			return tr.compareWithScan(ctx, n, &trafficMeter)
		}))
	}
}
