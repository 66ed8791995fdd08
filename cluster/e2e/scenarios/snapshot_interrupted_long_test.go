//go:build long

package scenarios

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Each fault loses a table, which is much of such a small store. So only the benchmark limits the bytes.
func TestANodeJoinsAlthoughItsCopyIsInterrupted(t *testing.T) {
	t.Parallel()
	rig.JoinWithFaults(t, rig.OwnProgram(t), 24, 500*time.Millisecond, 5)
}

// A node of each version joins a node of the other.
func TestCopiesFromAndToTheLastRelease(t *testing.T) {
	t.Parallel()
	earlier, now := releases.Last.Build(t), nodetest.Program(t)
	for from, to := range map[string]string{earlier: now, now: earlier} {
		c, leader, joiner := rig.StartWithJoiner(t, from, 2)
		// The purge drops the first entries of the Raft log.
		_, err := leader.Client().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{1}})
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			e, err := leader.Client().Erasures(t.Context())
			return err == nil && len(e.Pending) == 0
		}, rig.Patience, poll.Interval)
		rig.Spec(joiner).Binary = to
		require.NoError(t, joiner.Start())
		require.NoError(t, c.Await(t.Context(), "a vote", func(ctx context.Context) error { return rig.CheckJoined(ctx, joiner, leader) }))
		rig.RequireCopied(t, c, joiner)
	}
}
