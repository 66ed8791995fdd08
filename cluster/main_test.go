package cluster

import (
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Variables for the processes that tests start.
const (
	binaryVariable = "CLUSTER_TEST_BINARY"
	parentVariable = "CLUSTER_TEST_PARENT_DIR"
)

// patience is the timeout of clusters in tests, like rig.Patience, which this package can't import.
const patience = 2 * time.Minute

func TestMain(m *testing.M) {
	if dir := os.Getenv(parentVariable); dir != "" {
		os.Exit(beParent(dir))
	}
	testenv.SetParallel(6)
	// memberlist's last exchange may run for one timeout after Shutdown.
	goleak.VerifyTestMain(nodetest.Main{M: m},
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).triggerFunc"),
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).pushPullTrigger"))
}
