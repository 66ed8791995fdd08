package acceptance

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// A node that waits for others before it creates a cluster is running, but isn't ready.
func TestHealth(t *testing.T) {
	t.Parallel()
	ready := startCommand(t, serveArgs(t.TempDir())...)
	target := ready.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	require.Eventually(t, func() bool { return do(t, "", "health", "--targets", target) == result{status: cli.ExitGood} }, time.Minute, 50*time.Millisecond)

	waiting := startCommand(t, append(serveArgs(t.TempDir()), "--name", "n2", "--bootstrap-expect", "3")...)
	await(t, cli.ExitFailed, "the node is not in a cluster yet", "health", "--targets", waiting.err.Find(t, `n2 serves (http://[0-9.:]+);`))
}
