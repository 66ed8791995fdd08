//go:build long

package scenarios

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Each node gets this version and max-voters in the same restart, so nodes of the last release see votes move.
func TestRollingUpgradeToMovingVotesAndBack(t *testing.T) {
	t.Parallel()
	this, released := nodetest.Program(t), releases.Last.Build(t)
	c := rig.Start(t, released, cluster.Options{Nodes: 4})
	for _, step := range []struct {
		program           string
		maxVoters, voters int
	}{{this, 3, 3}, {released, 0, 4}} {
		for _, n := range c.Nodes() {
			rig.Spec(n).MaxVoters = step.maxVoters // for its next start, with the other program
		}
		replaceUnderLoad(t, c, step.program)
		require.NoError(t, c.Await(t.Context(), fmt.Sprint(step.voters, " voters"), func(ctx context.Context) error {
			if voters := c.Voters(ctx, c.Alive()...); len(voters) != step.voters {
				return fmt.Errorf("%v vote", voters)
			}
			return nil
		}))
	}
}
