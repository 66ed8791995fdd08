package nemesis

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Random faults rarely hit a refund on its way, so each of these leaders fails in the middle of a race.
func TestRefundsOutliveTheirLeaders(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		p := plainPlan(t, "refunds")
		p.size.pause = 6 * time.Second
		s := newSimulation(t, p)
		r := s.refunds
		r.races = make(chan struct{})
		s.found()
		s.run(t, func(ctx context.Context) {
			awaitRace := func() {
				select {
				case <-r.races:
				case <-time.After(time.Minute):
					require.Fail(t, "the last race doesn't end", "%v", s.traffic.err())
				}
			}
			for failovers := 0; failovers < 6 || r.unknown.Load() == 0 || r.byScript.Load() == 0; failovers++ {
				require.Less(t, failovers, 100, "%d unknown outcomes, %d refunds by the script", r.unknown.Load(), r.byScript.Load())
				leader := s.leader()
				awaitRace()
				s.pause(300*time.Microsecond, time.Millisecond)
				oneOf(s.random, s.crash, s.isolate)(leader)
				time.Sleep(3 * time.Second)
				s.heal()
				require.NoError(t, restartAll(ctx, s.cluster))
			}
		})
		s.requireWhole(t)
		t.Logf("%d charges, %d refunded by the script, %d unknown outcomes", len(r.charges), r.byScript.Load(), r.unknown.Load())
	})
}
