//go:build long

package scenarios

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// All nodes purge what retention has removed, while the leader runs the last release. The others then go back.
func TestRoundsNextToTheLastRelease(t *testing.T) {
	t.Parallel()
	earlier, this, ctx := releases.Last.Build(t), nodetest.Program(t), t.Context()
	c := rig.Start(t, earlier, cluster.Options{})
	restartWith := func(program string, nodes []*cluster.Node) {
		t.Helper()
		for _, n := range nodes {
			require.NoError(t, n.Stop(ctx))
			out, err := exec.CommandContext(ctx, program, "verify", "--data-dir", n.Dir()).CombinedOutput()
			require.NoError(t, err, "%s", out)
			rig.Spec(n).Binary = program
			require.NoError(t, errors.Join(n.Start(), c.WaitReady(ctx)))
		}
	}
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	batch := []oncelog.Event{rig.Event("signup", "1")}
	batch[0].Payload = fmt.Appendf(nil, `{"password":%q}`, rig.SecretMark)
	for i := range 100 { // enough to keep the block from being shrunk
		batch = append(batch, rig.Event("order", fmt.Sprint(i)))
	}
	_, err = log.PublishBatch(ctx, batch)
	require.NoError(t, err)
	_, err = log.Publish(ctx, rig.Event("signup", "2"))
	require.NoError(t, err)
	old := rig.Leader(t, c)
	upgraded := rig.Others(c, old)
	restartWith(this, upgraded)

	require.NoError(t, log.SetRetention(ctx, oncelog.RetentionRule{Topic: "signup", MaxEvents: 1}))
	require.NoError(t, c.Await(ctx, "the rounds", func(context.Context) error {
		return poll.Each(c.Nodes(), func(n *cluster.Node) error {
			files, err := rig.Grep(n.Dir(), rig.SecretMark)
			if len(files) > 0 {
				return fmt.Errorf("the password is in %v", files)
			}
			return err
		})
	}))
	require.NoError(t, c.Check(ctx))
	require.False(t, rig.GotACopy(t, old))

	restartWith(earlier, upgraded)
	receipt, err := log.Publish(ctx, batch[0])
	require.NoError(t, err)
	require.Equal(t, oncelog.Duplicate, receipt.Status)
	require.NoError(t, c.Check(ctx))
}
