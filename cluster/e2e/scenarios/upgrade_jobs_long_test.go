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
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

func TestDelaysPausesAndRetriesWaitForTheLastNode(t *testing.T) {
	t.Parallel()
	earlier, this, ctx := releases.Last.Build(t), nodetest.Program(t), t.Context()
	c := rig.Start(t, earlier, cluster.Options{})
	nodes := c.Nodes()
	restartWith(t, c, this, nodes[0])
	log, err := client.New([]string{nodes[0].URL()}, client.WithoutRetries())
	require.NoError(t, err)
	defer log.Close()
	patient := nodes[0].Client()
	for i := range 100 {
		_, err := patient.Publish(ctx, rig.Event("mail", fmt.Sprint(i)))
		require.NoError(t, err)
	}
	mailer, err := patient.Consumer(ctx, "mailer", oncelog.ConsumerSettings{})
	require.NoError(t, err)
	for _, failure := range []error{oncelog.GiveUp(errors.New("no address")), oncelog.RetryAfter(errors.New("rate limit"), time.Hour)} {
		for claim, err := range mailer.Claims(ctx, 1) {
			require.NoError(t, err)
			claim.Fail(claim.Events[0].ID, failure)
			claim.Done()
			break
		}
	}
	state, err := patient.ConsumerState(ctx, "mailer")
	require.NoError(t, err)
	require.Positive(t, state.Waiting, "the long pause still holds its lane")

	_, delayed := log.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Delay: time.Hour})
	_, paused := log.PauseConsumer(ctx, "mailer")
	_, retried := log.RetryAllDeadLetters(ctx, "mailer")
	for _, err := range []error{delayed, paused, retried} {
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		require.ErrorContains(t, err, "runs an earlier version; upgrade it before you")
	}
	require.NoError(t, c.Check(ctx))

	// Requests that change nothing don't keep an upgraded cluster from going back.
	restartWith(t, c, this, nodes[1])
	restartWith(t, c, this, nodes[2])
	_, delayed = patient.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Delay: oncelog.NoDelay})
	_, paused = patient.ResumeConsumer(ctx, "mailer")
	_, retried = patient.RetryDeadLetters(ctx, "mailer", 99)
	require.NoError(t, errors.Join(delayed, paused, retried))
	for _, n := range nodes {
		restartWith(t, c, earlier, n)
		require.NoError(t, c.Check(ctx))
	}

	// A worker of the last release gets a delayed event and a retried letter.
	for _, n := range nodes {
		restartWith(t, c, this, n)
	}
	_, err = patient.SeekConsumer(ctx, "mailer", oncelog.Newest)
	require.NoError(t, err)
	_, err = patient.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Delay: time.Second})
	require.NoError(t, err)
	_, err = patient.RetryAllDeadLetters(ctx, "mailer")
	require.NoError(t, err)
	_, err = patient.Publish(ctx, rig.Event("mail", "delayed"))
	require.NoError(t, err)
	worker := exec.CommandContext(ctx, earlier, "consume", "mailer", "--timeout=1m", "--targets", nodes[1].URL(), "--", "true")
	worker.Stderr = t.Output()
	require.NoError(t, worker.Start())
	defer func() {
		_ = worker.Process.Kill()
		_ = worker.Wait()
	}()
	require.NoError(t, c.Await(ctx, "both jobs", func(ctx context.Context) error {
		state, err := patient.ConsumerState(ctx, "mailer")
		if err == nil && (state.Done != 101 || state.Dead+state.Failing > 0 || state.Delay != time.Second) {
			return fmt.Errorf("the consumer is %+v", state)
		}
		return err
	}))
}
