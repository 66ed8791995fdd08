package rig

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/faultnet"
	"github.com/oncelog/oncelog/cluster/internal/launch"
)

// SilenceAll drops all bytes that a node sends, or all bytes that are sent to it.
func SilenceAll(l *cluster.Links, n *cluster.Node, w faultnet.Direction) {
	for _, other := range Hooks.LinkedNodes(l) {
		switch {
		case other == n:
		case w == faultnet.ToTarget:
			l.Silence(n, other)
		default:
			l.Silence(other, n)
		}
	}
}

// busyVariable makes this program do nothing but use CPU time.
const busyVariable = "CLUSTER_TEST_BUSY"

// BusyProcesses is how many processes of [StartBusy] make the machine busy.
const BusyProcesses = 2

// StartBusy starts a process that uses all the CPU time it can get until the test ends.
func StartBusy(t testing.TB) {
	t.Helper()
	busy := exec.CommandContext(t.Context(), os.Args[0])
	busy.Env = append(os.Environ(), busyVariable+"=1")
	busy.SysProcAttr = launch.ProcessAttributes()
	require.NoError(t, busy.Start())
	t.Cleanup(func() {
		_ = busy.Process.Kill()
		_ = busy.Wait()
	})
}

// beBusy uses CPU time until the process is killed.
func beBusy() {
	for n := uint64(1); n != 0; n++ {
	}
}
