//go:build long

package scenarios

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
)

// The program of 0.9.0 stands for a service with its Go client, and for an operator who hasn't upgraded.
func TestOnlyAChangeOfAMeterPreventsGoingBack(t *testing.T) {
	t.Parallel()
	this, earlier, place, ctx := nodetest.Program(t), releases.BeforeChanges.Build(t), t.TempDir(), t.Context()
	c := startBackedUp(t, earlier, t.TempDir(), place, 3)
	first, last := c.Nodes()[0], c.Nodes()[2]
	runEarlier := func(line string) (string, error) {
		said, err := exec.CommandContext(ctx, earlier, append(strings.Fields(line), "--targets", first.URL())...).CombinedOutput()
		return string(said), err
	}
	mustRun := func(line string) string {
		said, err := runEarlier(line)
		require.NoError(t, err, said)
		return said
	}
	change := func(ctx context.Context, c oncelog.MeterChange) error {
		_, err := first.Client().ChangeMeter(ctx, "wallet", c)
		return err
	}
	revise := func(ctx context.Context) error {
		return change(ctx, oncelog.MeterChange{Topics: []string{"usage", "batch"}, Aliases: []string{"usd=cost"}, Protected: new(true)})
	}
	createWithAliases := func(ctx context.Context, name string) error {
		_, err := first.Client().CreateMeter(ctx, oncelog.Meter{Name: name, Topics: []string{"usage"}, Sum: "usd", Aliases: []string{"usd=cost"}})
		return err
	}
	requireRestoredBy := func(program string) {
		publishAndCopy(t, c, program)
		require.NoError(t, c.Check(ctx))
		stats, err := first.Client().Stats(ctx, oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, stats.Digest, restoreWith(t, program, place, t.TempDir()).Digest)
	}
	const create = "meter create wallet --topic usage --sum usd --by customer --grants grant"

	mustRun(create)
	mustRun(`publish --topic grant {"customer":"acme","usd":9,"expires":"never"}`)
	definitions := filepath.Join(t.TempDir(), "definitions.toml")
	require.NoError(t, os.WriteFile(definitions, []byte(mustRun("definitions")), 0o600))
	require.ErrorContains(t, revise(ctx), "can't change or protect a meter: upgrade it")
	require.ErrorIs(t, createWithAliases(ctx, "other"), errors.ErrUnsupported)

	restartWith(t, c, this, c.Nodes()[:2]...)
	awaitHeldBackBy(t, c, last, revise)
	awaitHeldBackBy(t, c, last, func(ctx context.Context) error { return createWithAliases(ctx, "other") })

	restartWith(t, c, this, last)
	mustRun(create)
	require.NoError(t, change(ctx, oncelog.MeterChange{Topics: []string{"usage"}, Where: []string{}, Protected: new(false)}))
	require.ErrorIs(t, change(ctx, oncelog.MeterChange{Topics: []string{"batch"}, Protected: new(true)}), oncelog.ErrInvalid)
	var rejection error
	require.NoError(t, c.Await(ctx, "the last node's new version to be known", func(ctx context.Context) error {
		rejection = createWithAliases(ctx, "wallet")
		if errors.Is(rejection, oncelog.ErrNotReady) {
			return rejection
		}
		return nil
	}))
	require.ErrorIs(t, rejection, oncelog.ErrFixed)
	restartWith(t, c, earlier, c.Nodes()...)
	requireRestoredBy(earlier) // it replays each entry, so none has the new kind

	restartWith(t, c, this, c.Nodes()...)
	require.NoError(t, c.Await(ctx, "the change", revise))
	mustRun(create)
	mustRun(`publish --topic batch {"customer":"acme","cost":2}`)
	for line, reason := range map[string]string{
		"meter remove wallet --yes":         "the meter wallet is protected",
		"apply --allow-loss " + definitions: "wallet",
		"meter forget wallet --yes":         "--where",
	} {
		said, err := runEarlier(line)
		require.Error(t, err, said)
		require.Contains(t, said, reason)
	}
	mustRun(`publish --topic usage {"customer":"bolt","usd":1}`)
	mustRun("erase --where customer=bolt --meters --yes")
	require.Equal(t, "customer,count,sum(usd),balance,credit\nacme,1,2,7,7\n", mustRun("meter show wallet --output csv"))
	requireRestoredBy(this)
	require.NoError(t, c.Stop(ctx))
	said, err := exec.CommandContext(ctx, earlier, "verify", "--data-dir", first.Dir()).CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(said), "version 14; this program knows 3 to 12")
}
