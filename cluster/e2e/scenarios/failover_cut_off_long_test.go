//go:build long

package scenarios

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// cutsVariable is how many times to cut off the leader.
const cutsVariable = "ONCELOG_CUTS"

// Like TestLeaderKilledAgainAndAgain, with a leader that keeps running but can't reach the others.
func TestLeaderCutOffAgainAndAgain(t *testing.T) {
	t.Parallel()
	c := profiledWith(t, cluster.Options{Links: true})
	links, err := c.Links(t.Context())
	require.NoError(t, err)
	isolate := func(n *cluster.Node) error {
		// After Isolate, which resets the connections, the others would react as quickly as to a crash.
		for _, other := range rig.Others(c, n) {
			links.Silence(n, other)
			links.Silence(other, n)
		}
		return nil
	}
	heal := func(*cluster.Node) error {
		links.Heal()
		return nil
	}
	loseLeaders(t, c, loss{"leader cut off", isolate, heal}, rig.NumberFromEnv(t, cutsVariable, 1))
}
