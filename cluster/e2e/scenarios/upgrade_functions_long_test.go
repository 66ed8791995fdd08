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

func TestSeveralFunctionsAndExpiryWaitForTheLastNodesUpgrade(t *testing.T) {
	t.Parallel()
	this, earlier, ctx := nodetest.Program(t), releases.BeforeJournal.Build(t), t.Context()
	c := rig.Start(t, earlier, cluster.Options{})
	first := c.Nodes()[0]
	m := oncelog.Meter{Name: "calls", Topics: []string{"call"}, Sum: "usd", Also: oncelog.MeterFunctions{Sum: []string{"tokens"}}}
	create := func(ctx context.Context) error {
		_, err := first.Client().CreateMeter(ctx, m)
		return err
	}
	upgrade := func(n *cluster.Node) {
		require.NoError(t, n.Stop(ctx))
		rig.Spec(n).Binary = this
		require.NoError(t, c.Start(ctx))
	}

	rate := oncelog.Meter{Name: "rate", Topics: []string{"call"}, Window: "minute", Keep: "1h"}
	createRate := func(ctx context.Context) error {
		_, err := first.Client().CreateMeter(ctx, rate)
		return err
	}
	setKeep := func(ctx context.Context) error {
		_, err := first.Client().SetMeterKeep(ctx, "daily", "30d")
		return err
	}
	createQuarters := func(ctx context.Context) error {
		_, err := first.Client().CreateMeter(ctx, oncelog.Meter{Name: "quarters", Topics: []string{"call"}, Window: "6h"})
		return err
	}
	requests := []func(context.Context) error{create, createRate, setKeep, createQuarters}

	_, err := first.Client().CreateMeter(ctx, oncelog.Meter{Name: "daily", Topics: []string{"call"}, Window: "day"})
	require.NoError(t, err)
	for _, request := range requests {
		require.ErrorIs(t, request(ctx), errors.ErrUnsupported)
	}
	upgrade(first)
	upgrade(c.Nodes()[1])
	for _, request := range requests {
		awaitHeldBackBy(t, c, c.Nodes()[2], request)
	}
	requireSameVerdict(t, c, this, earlier)
	upgrade(c.Nodes()[2])
	for _, request := range requests {
		require.NoError(t, c.Await(ctx, "the meter", request))
	}
	call := rig.Event("call", "1")
	call.Timestamp = time.Now().UTC().Truncate(time.Minute)
	call.Payload = []byte(`{"usd":2,"tokens":700}`)
	require.NoError(t, c.Await(ctx, "the event", func(ctx context.Context) error {
		_, err := first.Client().Publish(ctx, call)
		return err
	}))

	// The earlier program reads a row's values by their position.
	show := func(program string) string {
		out, err := exec.CommandContext(ctx, program, "meter", "show", "calls", "--held", "-o", "csv", "--targets", first.URL()).Output()
		require.NoError(t, err)
		return string(out)
	}
	require.Equal(t, "count,sum(usd),held(usd)\n1,2,0\n", show(earlier))
	require.Equal(t, "count,sum(usd),sum(tokens),held(usd)\n1,2,700,0\n", show(this))

	said, err := exec.CommandContext(ctx, earlier, "meter", "show", "rate", "--targets", first.URL()).CombinedOutput()
	require.NoError(t, err)
	require.Regexp(t, call.Timestamp.Format("2006-01-02 15:04")+` +1\n(?s).*doesn't keep earlier windows`, string(said))
	said, err = exec.CommandContext(ctx, earlier, "meter", "show", "rate", "--at", "2020-01-01", "--empty", "--targets", first.URL()).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(said), "expired: the meter no longer has")

	require.NoError(t, c.Stop(ctx))
	said, err = exec.CommandContext(ctx, earlier, "verify", "--data-dir", first.Dir()).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(said), "version 10; this program knows 3 to 9")
}
