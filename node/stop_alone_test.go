package node

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testlog"
)

func TestASingleNodeStopsWithoutMissingAQuorum(t *testing.T) {
	t.Parallel()
	var output testlog.Buffer
	c := testNode(t, "alone")
	c.Logger = slog.New(slog.NewTextHandler(&output, nil))
	n := start(t, c)
	awaitReady(t, n)
	require.NoError(t, n.Close())
	require.NotContains(t, output.String(), "no quorum")
}
