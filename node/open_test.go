package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/datadir"
)

// A supervisor restarts a failed node. If the node's copy differs from the others', it would serve
// reads and vote until the monitor detected the difference again.
func TestANodeThatWasOutvotedDoesNotStartAgain(t *testing.T) {
	t.Parallel()
	c := testNode(t, "n1")
	n, err := New(c)
	require.NoError(t, err)
	n.monitor.Outvoted(128)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.ErrorContains(t, n.Run(ctx), datadir.Outvoted(128).Error())

	_, err = New(c)
	require.ErrorIs(t, err, oncelog.ErrCorrupt)
	require.ErrorContains(t, err, datadir.Outvoted(128).Error())
	require.ErrorContains(t, Config{DataDir: c.DataDir}.CheckDirectory(), datadir.Outvoted(128).Error())
}
