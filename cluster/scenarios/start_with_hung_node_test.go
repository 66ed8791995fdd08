package scenarios

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/rig"
)

func TestTwoNodesRestartWhileTheThirdHangs(t *testing.T) {
	t.Parallel()
	c := rig.Processes(t)
	t.Logf("they accept events after %s", rig.RestartTwoOfThree(t, c, true))
	_, err := c.Nodes()[0].Client().Publish(t.Context(), rig.Event("t", "without the third"))
	require.NoError(t, err)
}
