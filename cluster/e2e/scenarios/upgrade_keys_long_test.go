//go:build long

package scenarios

import (
	"context"
	"errors"
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

// Rejected requests for keep-keys or thresholds leave the way back to 0.8.0 open. TestAWebhookGetsEachNoticeOnce
// shows that thresholds close it.
func TestOnlyKeepKeysPreventsGoingBack(t *testing.T) {
	t.Parallel()
	this, earlier, ctx := nodetest.Program(t), releases.BeforeThresholds.Build(t), t.Context()
	c := rig.Start(t, this, cluster.Options{})
	first, last := c.Nodes()[0], c.Nodes()[2]
	replace := func(program string, nodes ...*cluster.Node) {
		for _, n := range nodes {
			require.NoError(t, n.Stop(ctx))
			rig.Spec(n).Binary = program
		}
		require.NoError(t, c.Start(ctx))
	}
	rule := oncelog.RetentionRule{Topic: "logs.*", MaxAge: time.Hour}
	setRule := func(ctx context.Context) error { return first.Client().SetRetention(ctx, rule) }
	var receipt oncelog.Receipt
	publish := func(ctx context.Context) (err error) {
		receipt, err = first.Client().Publish(ctx, rig.Event("logs.web", "1"))
		return err
	}
	require.NoError(t, c.Await(ctx, "the rule", setRule))
	require.NoError(t, c.Await(ctx, "the event", publish))

	require.NoError(t, c.Await(ctx, "the meter", func(ctx context.Context) error {
		_, err := first.Client().CreateMeter(ctx, rig.UsageMeter)
		return err
	}))
	thresholds := oncelog.Thresholds{Notices: "billing"}
	setThresholds := func(ctx context.Context) error {
		_, err := first.Client().SetThresholds(ctx, rig.UsageMeter.Name, thresholds)
		return err
	}
	require.ErrorIs(t, setThresholds(ctx), oncelog.ErrInvalid)
	require.NoError(t, first.Client().RemoveThresholds(ctx, rig.UsageMeter.Name))

	thresholds.Total = []string{"100"}
	rule.KeepKeys = time.Hour
	replace(earlier, last)
	awaitHeldBackBy(t, c, last, setRule)
	awaitHeldBackBy(t, c, last, setThresholds)
	replace(earlier, c.Nodes()[:2]...)
	require.ErrorIs(t, setThresholds(ctx), errors.ErrUnsupported)
	require.ErrorContains(t, setThresholds(ctx), "give a meter thresholds")
	require.ErrorIs(t, setRule(ctx), errors.ErrUnsupported)
	require.NoError(t, c.Await(ctx, "the retry", publish))
	require.Equal(t, oncelog.Duplicate, receipt.Status)
	require.NoError(t, c.Check(ctx))

	replace(this, c.Nodes()...)
	require.NoError(t, c.Await(ctx, "the rule for keys", setRule))
	require.NoError(t, c.Check(ctx))
	require.NoError(t, c.Stop(ctx))
	said, err := exec.CommandContext(ctx, earlier, "verify", "--data-dir", first.Dir()).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(said), "version 11; this program knows 3 to 10")
}

func TestAnOlderCommandExplainsAnEventThatIsTooOld(t *testing.T) {
	t.Parallel()
	this, earlier, url := nodetest.Program(t), releases.BeforeThresholds.Build(t), rig.NodeWithExpiredKeys(t)
	run := func(program string, succeeds bool, args ...string) string {
		said, err := exec.CommandContext(t.Context(), program, append(args, "--targets", url)...).CombinedOutput()
		require.Equal(t, succeeds, err == nil, "%s", said)
		t.Logf("%s", said)
		return string(said)
	}
	require.Contains(t, run(earlier, false, "publish", "-t", "lines", "--event-id", "expired0", "--timestamp", "2026-03-31T21:00:00Z", "{}"),
		"too old to check for duplicates")
	require.Contains(t, run(earlier, true, "retention"), "lines")
	require.Contains(t, run(earlier, true, "topics"), "lines")
	require.Contains(t, run(this, false, "get", "lines/never-sent"), "may have been stored if it's dated 2026-03-31T21:00:00Z or earlier")
	require.Regexp(t, `key horizon\nlines +1 +2026-03-31T21:00:00Z\n`, run(this, true, "topics"))
}
