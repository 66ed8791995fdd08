//go:build long

package scenarios

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// Each fault loses a table, which is much of such a small store. So only the benchmark limits the bytes.
func TestANodeJoinsAlthoughItsCopyIsInterrupted(t *testing.T) {
	t.Parallel()
	rig.JoinWithFaults(t, rig.OwnProgram(t), 24, 500*time.Millisecond, 5)
}

func TestCopiesFromAndToTheLastRelease(t *testing.T) {
	t.Parallel()
	requireCopiesBothWays(t, releases.Last.Build(t), nodetest.Program(t))
}

func TestCopiesFromAndToTheReleaseBeforeChanges(t *testing.T) {
	t.Parallel()
	requireCopiesBothWays(t, releases.BeforeChanges.Build(t), nodetest.Program(t))
}

// If one of the nodes runs 0.6.0, the leader sends the files inside a snapshot.
func TestCopiesFromAndToTheReleaseBeforeParquet(t *testing.T) {
	t.Parallel()
	requireCopiesBothWays(t, releases.BeforeParquet.Build(t), nodetest.Program(t))
}

// requireCopiesBothWays lets a node of each program join a node of the other.
func requireCopiesBothWays(t *testing.T, earlier, now string) {
	t.Helper()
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
