//go:build long

package scenarios

import (
	"context"
	"errors"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/node/testenv"
)

func TestTheStatusAndTheAuditWorkWithOlderAndDeadNodes(t *testing.T) {
	t.Parallel()
	this, earlier, c, ctx := nodetest.Program(t), releases.BeforeChanges.Build(t), rig.Processes(t), t.Context()
	n1, n2, old := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	audit := func() string {
		said, err := exec.CommandContext(ctx, this, "audit", "--targets", old.URL()+","+n1.URL()).CombinedOutput()
		require.NoError(t, err, "%s", said)
		return string(said)
	}
	require.NoError(t, old.Client().SetRetention(ctx, oncelog.RetentionRule{Topic: "logs", MaxEvents: 9}))
	require.NoError(t, old.Stop(ctx))
	rig.Spec(old).Binary = earlier // it must accept a directory with audited changes
	require.NoError(t, c.Start(ctx))

	_, err := n1.Client().CreateMeter(ctx, oncelog.Meter{Name: "wallet", Topics: []string{"usage"}, Sum: "usd"})
	require.NoError(t, err)
	require.NoError(t, n2.Client().RemoveRetention(ctx, "logs"))
	_, err = old.Client().Publish(ctx, rig.Event("usage", "free"))
	require.NoError(t, err)
	limited := rig.Event("usage", "limited")
	limited.Limits = oncelog.Limits{"gone": "1"}
	for _, n := range c.Nodes() {
		_, err = n.Client().Publish(ctx, limited)
		require.ErrorIs(t, err, oncelog.ErrInvalid)
	}
	status := func() string {
		said, err := exec.CommandContext(ctx, this, "status", "--targets", n1.URL()).CombinedOutput()
		if err != nil {
			return ""
		}
		return string(said)
	}
	const listed = `wallet +1 +\S+ +no amount(?s:.*)anybody +\S+ +limits +2 +\S+ +usage`
	awaitListed := func() {
		testenv.Eventually(t, func() bool { return regexp.MustCompile(listed).MatchString(status()) }, rig.Patience, 100*time.Millisecond)
	}
	awaitListed()
	require.NoError(t, c.Await(ctx, "the older program's status", func(ctx context.Context) error {
		return exec.CommandContext(ctx, earlier, "status", "--targets", old.URL()+","+n1.URL()).Run() // it fails during an election
	}))
	_, err = old.Client().Audit(ctx)
	require.ErrorIs(t, err, errors.ErrUnsupported)

	const both = `n2 +anybody +\S+ +retention removed: logs\n.* n1 +anybody +\S+ +meter created: wallet\n\nChanges made through n3 are`
	awaitAudit := func(pattern string) {
		testenv.Eventually(t, func() bool { return regexp.MustCompile(pattern).MatchString(audit()) }, rig.Patience, 100*time.Millisecond)
	}
	awaitAudit(both)
	require.NoError(t, n2.Kill())
	awaitAudit(`change\n.* meter created: wallet\n\nChanges made through n2 or n3 are`)
	awaitListed()
	require.NoError(t, c.Start(ctx))
	awaitAudit(both)
}
