//go:build long

package packages

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func TestTheClientsInventNothingThatAnOlderNodeLacks(t *testing.T) {
	t.Parallel()
	n, err := startNodes(t.Context(), releases.BeforeThresholds.Build(t), cluster.Options{Nodes: 1, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, n.Cluster)
	defer n.log.Close()
	for _, d := range drivers {
		s := newScene(t, d, n)
		s.log = s.driver.call("client", obj{}, with{"targets": n.Targets(), "timeout": patience.Seconds()}).object()
		s.hold(4000, "r1").returns(`{"window_ends":{"tokens":null}}`)
		s.hold(4000, "r2").fails("OverLimit", "").
			has(`{"resets":"2026-04-01T00:00:00.000Z","window_ends":{"tokens":null},"retry_at":null}`)
		s.log.call("publish", "usage", s.usage(1), s.upTo(5000, "r3")).stores()
		s.log.call("meter_thresholds", "tokens").ok()
		s.log.call("set_thresholds", "tokens", with{"notices": "billing", "total": 1}).fails("Invalid", "there is no path")
	}

	e, err := oncelog.NewEvent("usage", obj{"customer": "acme", "tokens": 2})
	require.NoError(t, err)
	e.Limits = oncelog.Limits{"tokens": "1"}
	receipt, err := n.log.Publish(t.Context(), e)
	require.ErrorIs(t, err, oncelog.ErrOverLimit)
	require.NotZero(t, receipt.Resets)
	require.NotRegexp(t, "window_ends|retry_at", string(wire.AppendReceipt(nil, &receipt)), "what a command prints")
}
