//go:build long

package scenarios

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/access"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/security"
)

// Version 0.8.0 gives such a token no access, but must apply what it does through other nodes.
func TestADefineTokenLosesNothingNextToAnOlderNode(t *testing.T) {
	t.Parallel()
	earlier, c, ctx := releases.BeforeThresholds.Build(t), securedProcesses(t), t.Context()
	upgraded, old := c.Nodes()[0], c.Nodes()[2]
	require.NoError(t, old.Stop(ctx))
	rig.Spec(old).Binary = earlier
	require.NoError(t, c.Start(ctx))

	settings := access.Settings{Name: "ci", Can: []access.Right{access.Define}}
	_, err := old.Client().CreateToken(ctx, settings)
	require.ErrorContains(t, err, "must be one of publish, read, consume and admin")
	token, err := upgraded.Client().CreateToken(ctx, settings)
	require.NoError(t, err)
	secrets, err := security.Read(rig.Spec(old).Security.SecretFile)
	require.NoError(t, err)
	connect := func(url string) *client.Client {
		log, err := client.New([]string{url}, client.WithAuthority(secrets.APIAuthorities()), client.WithToken(token.Text))
		require.NoError(t, err)
		t.Cleanup(func() { log.Close() })
		return log
	}

	ci := connect(upgraded.URL())
	meter := oncelog.Meter{Name: "calls", Topics: []string{"call"}, Window: "day"}
	require.NoError(t, c.Await(ctx, "the meter", func(ctx context.Context) error {
		_, err := ci.CreateMeter(ctx, meter)
		return err
	}))
	meter.Keep = "2d"
	repeated, err := ci.CreateMeter(ctx, meter)
	require.NoError(t, err)
	require.Empty(t, repeated.Keep, "repeating a definition must not make rows expire")

	_, err = upgraded.Client().Publish(ctx, rig.Event("call", "1"))
	require.NoError(t, err)
	_, err = ci.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Topics: meter.Topics})
	require.NoError(t, err)
	_, err = ci.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Topics: meter.Topics, After: oncelog.Newest, Lease: time.Hour})
	require.NoError(t, err)
	_, err = ci.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Topics: []string{"order"}})
	require.ErrorContains(t, err, `the token "ci" may define, not consume, so it can't change the topics`)
	mailer, err := old.Client().ConsumerState(ctx, "mailer")
	require.NoError(t, err)
	require.Zero(t, mailer.Done)
	require.Equal(t, time.Hour, mailer.Lease)

	ci = connect(old.URL())
	_, err = ci.CreateMeter(ctx, meter)
	require.ErrorContains(t, err, `the token "ci" may define, not read`)
	require.ErrorContains(t, ci.RemoveConsumer(ctx, "mailer"), "may define, not consume")
	require.ErrorContains(t, ci.SetRetention(ctx, oncelog.RetentionRule{MaxAge: time.Hour}), "may define, not admin")
	_, err = ci.AllowedTopics(ctx)
	require.ErrorIs(t, err, oncelog.ErrUnauthorized, "GET /session lists no rights")
	require.NoError(t, c.Check(ctx))
}
