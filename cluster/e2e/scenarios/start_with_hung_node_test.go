package scenarios

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestTwoNodesRestartWhileTheThirdHangs(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := rig.Processes(t)
	nodes := c.Nodes()
	require.NoError(t, nodes[2].Pause())
	require.NoError(t, errors.Join(nodes[0].Kill(), nodes[1].Kill()))
	begin := time.Now()
	require.NoError(t, errors.Join(nodes[0].Start(), nodes[1].Start()))
	require.NoError(t, c.WaitReady(t.Context()))
	t.Logf("they accept events after %s", time.Since(begin))
	require.NoError(t, nodes[2].Kill())
	_, err := nodes[0].Client().Publish(t.Context(), rig.Event("t", "without the third"))
	require.NoError(t, err)
}
