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
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// One node has this version, and its requests reach the other two. It then goes back.
func TestDelaysPausesAndRetriesWorkInAMixedCluster(t *testing.T) {
	t.Parallel()
	earlier, this, ctx := releases.Last.Build(t), nodetest.Program(t), t.Context()
	c := rig.Start(t, earlier, cluster.Options{})
	nodes := c.Nodes()
	restartWith(t, c, this, nodes[0])
	log := nodes[0].Client()
	for i := range 100 {
		_, err := log.Publish(ctx, rig.Event("mail", fmt.Sprint(i)))
		require.NoError(t, err)
	}
	mailer, err := log.Consumer(ctx, "mailer", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	for _, failure := range []error{oncelog.GiveUp(errors.New("no address")), oncelog.RetryAfter(errors.New("rate limit"), time.Hour)} {
		for claim, err := range mailer.Claims(ctx, 1) {
			require.NoError(t, err)
			claim.Fail(claim.Events[0].ID, failure)
			claim.Done()
			break
		}
	}
	state, err := log.ConsumerState(ctx, "mailer")
	require.NoError(t, err)
	require.Zero(t, state.Waiting, "the long pause has set its event aside")
	_, paused := log.PauseConsumer(ctx, "mailer")
	_, resumed := log.ResumeConsumer(ctx, "mailer")
	require.NoError(t, errors.Join(paused, resumed))

	// A worker of the last release gets a delayed event and a retried letter.
	_, err = log.SeekConsumer(ctx, "mailer", oncelog.Newest)
	require.NoError(t, err)
	_, err = log.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Delay: time.Second})
	require.NoError(t, err)
	_, err = log.RetryAllDeadLetters(ctx, "mailer")
	require.NoError(t, err)
	_, err = log.Publish(ctx, rig.Event("mail", "delayed"))
	require.NoError(t, err)
	worker := exec.CommandContext(ctx, earlier, "consume", "mailer", "--timeout=1m", "--targets", nodes[1].URL(), "--", "true")
	worker.Stderr = t.Output()
	require.NoError(t, worker.Start())
	defer func() {
		_ = worker.Process.Kill()
		_ = worker.Wait()
	}()
	require.NoError(t, c.Await(ctx, "both jobs", func(ctx context.Context) error {
		state, err := log.ConsumerState(ctx, "mailer")
		if err == nil && (state.Done != 101 || state.Dead+state.Failing > 0 || state.Delay != time.Second) {
			return fmt.Errorf("the consumer is %+v", state)
		}
		return err
	}))
	require.NoError(t, c.Check(ctx))
	restartWith(t, c, earlier, nodes[0])
	require.NoError(t, c.Check(ctx))
}
