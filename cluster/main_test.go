package cluster

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/node/testenv"
)

// Variables for the processes that tests start.
const (
	binaryVariable = "CLUSTER_TEST_BINARY"
	parentVariable = "CLUSTER_TEST_PARENT_DIR"
)

// patience is the timeout of clusters in tests. A busy machine may need more than the default to
// start a cluster.
const patience = 2 * time.Minute

func TestMain(m *testing.M) {
	if dir := os.Getenv(parentVariable); dir != "" {
		os.Exit(beParent(dir))
	}
	if os.Getenv(busyVariable) != "" {
		beBusy()
	}
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		os.Exit(beNode(os.Args[2:]))
	}
	testenv.SetParallel(6)
	// memberlist's last exchange may run for one timeout after Shutdown.
	goleak.VerifyTestMain(nodetest.Main{M: m},
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).triggerFunc"),
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).pushPullTrigger"))
}

// processes starts a cluster of processes and closes it at the end of the test.
func processes(t *testing.T) *Cluster {
	t.Helper()
	c, err := StartProcesses(t.Context(), nodetest.Program(t), Options{Timeout: patience, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, c)
	return c
}

// beBusy uses CPU time until the process is killed.
func beBusy() {
	for n := uint64(1); n != 0; n++ {
	}
}

// busyVariable makes this program do nothing but use CPU time.
const busyVariable = "CLUSTER_TEST_BUSY"
