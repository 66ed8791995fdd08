//go:build long

package scenarios

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Two of three nodes are lost, and the third continues alone as the runbook describes. Then the
// lost nodes return with their directories. They must stop, and every node that accepts events must
// have the events stored since the recovery.
func TestLostNodesThatComeBackAfterARecovery(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		// apart is the time between the starts of the lost nodes.
		apart    time.Duration
		replaced bool
	}{
		"at once":                         {},
		"12 s apart":                      {apart: 12 * time.Second},
		"after two new nodes have joined": {replaced: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			c := rig.Start(t, nodetest.Program(t), cluster.Options{Joiners: 2})
			survivor, lost, joiners := c.Nodes()[0], c.Nodes()[1:3], c.Nodes()[3:]
			require.NoError(t, c.Stop(ctx))
			id, err := rig.NodeID(survivor)
			require.NoError(t, err)
			peers := fmt.Sprintf(`[{"id": %q, "address": %q}]`, id, rig.Spec(survivor).RaftAddr)
			require.NoError(t, os.WriteFile(filepath.Join(survivor.Dir(), "peers.json"), []byte(peers), 0o600))
			require.NoError(t, survivor.Start())
			require.NoError(t, c.WaitReady(ctx))
			if test.replaced {
				for _, n := range joiners {
					require.NoError(t, n.Start())
				}
				require.NoError(t, c.Await(ctx, "the new nodes to vote", func(ctx context.Context) error {
					return rig.CheckVotes(ctx, survivor, joiners, "")
				}))
			}
			for i := range 10 {
				r, err := survivor.Client().Publish(ctx, rig.Event("since", fmt.Sprint(i)))
				require.NoError(t, err)
				require.Equal(t, oncelog.Stored, r.Status)
			}

			for _, n := range lost {
				require.NoError(t, n.Start())
				sleep.For(ctx, test.apart)
			}
			for _, n := range lost {
				awaitStopped(t, c, n)
				said, err := rig.CountLogged(n, "given up by a recovery")
				require.NoError(t, err)
				require.Positive(t, said, "it says why")
			}
			for _, n := range c.Alive() {
				stats, err := n.Client().Stats(ctx, oncelog.Linearizable)
				require.NoError(t, err)
				require.EqualValues(t, 10, stats.Unique, "%s", n)
			}
			require.NoError(t, c.Check(ctx))
		})
	}
}
