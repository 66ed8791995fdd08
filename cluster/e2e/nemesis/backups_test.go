package nemesis

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// A node gets a copy of the store, and its leader dies before it has reported how far the backups have come. The node
// must still continue the same folder, or restores would have to ask which history is wanted.
func TestANodeThatHasJustGotACopyContinuesTheBackups(t *testing.T) {
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		p := plainPlan(t, "backups")
		p.snapshotBytes, p.sendsCopies = 1<<10, true
		p.size.restorePause = 24 * time.Hour // only the final restore
		s := newSimulation(t, p)
		s.found()
		s.run(t, func(context.Context) {
			leader := s.leader()
			returning, third := s.others(leader)[0], s.others(leader)[1]
			s.publishFor(3*time.Second, leader)
			s.isolate(returning)
			s.publishFor(5*time.Second, leader)

			// The nodes exchange their reports at each full second.
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(1200 * time.Millisecond)))
			s.healNetwork()
			s.crash(third) // it falls behind, so it can't win the election
			s.publishFor(700*time.Millisecond, leader)
			s.crash(leader)
			time.Sleep(3 * time.Second)
			s.start(third)
			s.requireService()
			s.publishFor(time.Second, returning)

			s.heal()
			s.requireService()
		})
		require.Positive(t, s.watcher.states()["a copy is installed"])
		s.requireWhole(t)
	})
}

// publishFor keeps publishing events to a node.
func (s *simulation) publishFor(d time.Duration, n *cluster.Node) {
	ctx, cancel := context.WithTimeout(s.t.Context(), d)
	defer cancel()
	for a := s.newClient(); ctx.Err() == nil; time.Sleep(25 * time.Millisecond) {
		a.publish(ctx, n, 3)
	}
}
