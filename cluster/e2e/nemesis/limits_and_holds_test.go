package nemesis

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Publishers race for allowances with limits, and workers with holds. Twice, the leader is killed right
// after it has refused an event, while others are in progress. No limit may be exceeded, no event that fits
// may be refused, no key may have two holders, a hold that expires costs nothing, and each crossing of a
// threshold has one notice. TestSimulation checks the same, but only with some of its seeds.
func TestLimitsAndHoldsOutliveTheirLeaders(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		p := plainPlan(t, "limits", "holds", "balances", "notices")
		p.size = fullSize
		p.size.pause = smallSize.pause
		s := newSimulation(t, p)
		s.found()
		s.run(t, func(ctx context.Context) {
			testenv.Eventually(t, s.wallets.isRevised.Load, 5*time.Second, poll.Interval, "a change of the balance")
			for range 2 {
				leader, refusals := rig.Leader(t, s.cluster), s.traffic.Count(history.Refused)
				testenv.Eventually(t, func() bool { return s.traffic.Count(history.Refused) > refusals }, 5*time.Second, time.Millisecond)
				s.crash(leader)
				s.await(t, "refusals by the next leader", spenders, history.Refused)
				require.NoError(t, s.cluster.Start(ctx))
			}
			// The workers act at random, and this run is short.
			require.NoError(t, s.cluster.Await(ctx, "holds with every outcome", func(context.Context) error {
				return jobs{s.traffic}.checkEveryOutcome(t, s.cluster)
			}))
		})
		s.requireWhole(t)
		s.requireMetersUsed(t)
	})
}
