//go:build long

package nemesis

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// Publishers race for allowances with limits, and workers with holds. Twice, the leader is killed right
// after it has refused an event, while others are in progress. No limit may be exceeded, no event that fits
// may be refused, no key may have two holders, a hold that expires costs nothing, and each crossing of a
// threshold has one notice. TestNemesis checks the same, but some of its runs kill no leader.
func TestLimitsAndHoldsOutliveTheirLeaders(t *testing.T) {
	ch := newChaos(t, rig.Seed(t))
	workers := jobs{ch.traffic}
	ch.allowances.start(t, ch.cluster)
	ch.wallets.start(t, ch.cluster)
	ch.setThresholds(t)
	ch.underLoad(t, func(ctx context.Context) {
		racing, stop := context.WithCancel(ctx)
		var clients sync.WaitGroup
		defer clients.Wait()
		defer stop()
		clients.Go(func() { ch.allowances.run(racing) })
		clients.Go(func() { workers.run(racing) })
		clients.Go(func() { ch.wallets.run(racing) })
		require.Eventually(t, ch.wallets.isRevised.Load, rig.Patience, 10*time.Millisecond, "a change of the balance")
		random := rand.New(rand.NewPCG(ch.seed, 0))
		for range 2 {
			leader := ch.nemesis.leader(ctx, random)
			ch.await(t, "a refusal", 1, history.Refused)
			require.NoError(t, leader.Kill())
			ch.await(t, "refusals by the next leader", spenders, history.Refused)
			require.NoError(t, leader.Start())
			require.NoError(t, ch.cluster.WaitReady(ctx))
		}
		// The workers act at random, and this run is short.
		require.NoError(t, ch.cluster.Await(ctx, "holds with every outcome", func(context.Context) error {
			return workers.checkEveryOutcome(t, ch.cluster)
		}))
	})
	ch.wallets.finish(t, ch.cluster)
	t.Logf("%s=%d\n%s\n%s", rig.SeedVariable, ch.seed, ch.allowances, workers)
	ch.requireWhole(t)
	ch.allowances.requireCounted(t, ch.cluster)
	workers.requireSettled(t, ch.cluster)
	ch.wallets.requireBalanced(t, ch.cluster)
}
