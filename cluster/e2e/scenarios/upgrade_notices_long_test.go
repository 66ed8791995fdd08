//go:build long

package scenarios

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
)

// Both versions agree on the notices of the old rules, in one cluster and after a restore. Only the new rules prevent going back.
func TestOnlyTheNewRulesOfNoticesPreventGoingBack(t *testing.T) {
	t.Parallel()
	this, earlier, place, ctx := nodetest.Program(t), releases.BeforeChanges.Build(t), t.TempDir(), t.Context()
	c := startBackedUp(t, earlier, t.TempDir(), place, 3)
	first, last := c.Nodes()[0], c.Nodes()[2]
	run := func(args ...string) string {
		said, err := exec.CommandContext(ctx, this, append(args, "--targets", first.URL())...).CombinedOutput()
		require.NoError(t, err, "%s", said)
		return string(said)
	}
	thresholds := func(flags ...string) string {
		return run(append([]string{"meter", "thresholds", "wallet"}, flags...)...)
	}
	askForNewRules := func(ctx context.Context) error {
		_, err := first.Client().SetThresholdsWithNewRules(ctx, "wallet", oncelog.Thresholds{Notices: "billing", Balance: []string{"6"}})
		return err
	}
	// Only the old rules warn of an allowance that has expired before it arrives.
	customers := 0
	requireNotices := func(want int, restorers ...string) {
		t.Helper()
		customers++
		grant := fmt.Sprintf(`{"customer":%d,"usd":9,"expires":"2020-01-01T00:00:00Z"}`, customers)
		run("publish", "--topic", "grant", "--timestamp", "2019-12-01", grant)
		run("publish", "--topic", "usage", fmt.Sprintf(`{"customer":%d,"usd":1}`, customers))
		require.Equal(t, fmt.Sprintf("count\n%d\n", want), run("aggregate", "--topic", "billing", "--output", "csv"))
		publishAndCopy(t, c, time.Now().String())
		require.NoError(t, c.Check(ctx))
		stats, err := first.Client().Stats(ctx, oncelog.Linearizable)
		require.NoError(t, err)
		for _, program := range restorers {
			require.Equal(t, stats.Digest, restoreWith(t, program, place, t.TempDir()).Digest, program)
		}
	}
	const hint = "oncelog meter thresholds wallet --new-rules"

	run("meter", "create", "wallet", "--topic", "usage", "--sum", "usd", "--by", "customer", "--grants", "grant")
	require.Contains(t, thresholds("--notices", "billing", "--balance", "5"), hint)
	require.ErrorIs(t, askForNewRules(ctx), errors.ErrUnsupported)
	requireNotices(1, this, earlier)

	restartWith(t, c, this, c.Nodes()[:2]...)
	awaitHeldBackBy(t, c, last, askForNewRules)
	require.Contains(t, thresholds("--notices", "billing", "--balance", "6"), hint)
	requireNotices(2, this, earlier)

	restartWith(t, c, this, last)
	require.Contains(t, thresholds("--notices", "billing", "--balance", "6"), hint)
	require.Contains(t, run("meter"), hint)
	requireNotices(3)
	restartWith(t, c, earlier, last)
	requireNotices(4, this, earlier)

	restartWith(t, c, this, last)
	require.NotContains(t, thresholds("--new-rules"), hint)
	requireNotices(4, this)
	require.NoError(t, c.Stop(ctx))
	said, err := exec.CommandContext(ctx, earlier, "verify", "--data-dir", first.Dir()).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(said), "version 13; this program knows 3 to 12")
}
