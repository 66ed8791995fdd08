package nemesis

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node"
)

// A leader reaches only one follower, and its round trips are quick enough for an election, but not for its lease. Its
// timeouts are also the shortest, as during a change of profile, so it's always the first to stand again.
func TestALeaderThatCannotKeepItsLeaseIsReplaced(t *testing.T) {
	t.Parallel()
	testenv.Bubble(t, func(t *testing.T) {
		p := plainPlan(t)
		p.profiles = map[string]node.RaftProfile{"n1": node.RaftFast, "n2": node.RaftSlow, "n3": node.RaftSlow}
		s := newSimulation(t, p)
		s.found()
		s.run(t, func(ctx context.Context) {
			distant := s.cluster.Node("n1")
			_, err := distant.Client().TransferLeadership(ctx, distant.Name())
			require.NoError(t, err)
			s.requireService()

			s.silence(distant, s.cluster.Node("n2"))
			s.nodes.Delay(distant, 130*time.Millisecond)
			s.requireAccepted(s.others(distant), 2)

			s.heal()
			s.requireService()
		})
		s.requireWhole(t)
	})
}
