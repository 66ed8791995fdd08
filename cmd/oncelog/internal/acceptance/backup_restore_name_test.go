package acceptance

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// A script for 0.6.0 starts the restored node as n1, and one for 0.7.0 starts it with the name in its settings.
func TestARestoredNodeTakesItsNameAtItsFirstStart(t *testing.T) {
	testenv.Long(t)
	testenv.Slow(t)
	to := t.TempDir()
	old := startBackedUp(t, t.TempDir(), to)
	old.run(`publish --topic order --event-id precious {}`)
	old.awaitCopied("1")
	require.Equal(t, cli.ExitGood, old.end())
	t.Setenv("ONCELOG_NAME", "prod")
	restore := func(flags string) (dir string) {
		dir = filepath.Join(t.TempDir(), "data")
		good(t, "", strings.Fields("backup restore --cluster-name drill --from "+to+" --data-dir "+dir+flags)...)
		return dir
	}
	requireForeign := func(dir, name string) {
		f := do(t, "", append(serveArgs(dir), "--name", name)...)
		require.NotEqual(t, cli.ExitGood, f.status)
		require.Contains(t, f.err, "belongs to node")
	}

	for _, name := range []string{"n1", "prod"} {
		dir := restore("")
		n := startCommand(t, append(serveArgs(dir), "--name", name)...)
		target := "--targets=" + n.err.Find(t, name+` serves (http://[0-9.:]+);`)
		require.Contains(t, good(t, "", "events", target), "precious")
		require.Contains(t, good(t, "", "status", "--json", target), `"name":"`+name+`"`)
		require.Equal(t, cli.ExitGood, n.end())
		requireForeign(dir, "later")
	}
	requireForeign(restore(" --name chosen"), "n1")
}
