//go:build long

package scenarios

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

func TestApplyNamesWhatOlderNodesLack(t *testing.T) {
	t.Parallel()
	const known = `schema.call.json = '{"required": ["usd"]}'
meter.rpm = {topic = "call", max = "ms", window = "minute", keep = "2h"}
meter.wallet = {topic = "call", sum = "usd", grants = "grant"}
consumer.mailer = {where = "usd>1"}
retention."logs.*".max-age = "2d"
`
	const newer = known + `retention."logs.*".keep-keys = "7d"
meter.calls = {topic = "call", thresholds = {notices = "billing", total = 1000}}
`
	this, ctx := nodetest.Program(t), t.Context()
	c := rig.Start(t, releases.BeforeThresholds.Build(t), cluster.Options{})
	dir := t.TempDir()
	apply := func(text, flag string, status int) string {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "d.toml"), []byte(text), 0o600))
		cmd := exec.CommandContext(ctx, this, "apply", "d.toml", flag, "--timeout", "1m", "--targets", c.Targets()[0])
		cmd.Dir = dir
		said, _ := cmd.CombinedOutput()
		t.Logf("%s", said)
		require.Equal(t, status, cmd.ProcessState.ExitCode())
		return string(said)
	}
	upgrade := func(nodes ...*cluster.Node) {
		for _, n := range nodes {
			require.NoError(t, n.Stop(ctx))
			rig.Spec(n).Binary = this
		}
		require.NoError(t, c.Start(ctx))
	}

	require.Regexp(t, "d.toml:6: .* lacks keep-keys; upgrade n1.*\nd.toml:7: .* lacks thresholds", apply(newer, "--allow-loss", 1))
	require.Contains(t, apply(known, "--allow-loss", 0), "applied 5 changes")
	apply(known, "--check", 0)
	upgrade(c.Nodes()[:2]...)
	require.Contains(t, apply(newer, "--allow-loss", 1), "n3 first")
	upgrade(c.Nodes()...) // so that no node remembers an earlier response of n3
	apply(newer, "--allow-loss", 0)
	apply(newer, "--check", 0)
}
