// Package packages tests the packages for Python and TypeScript, and the guide and the examples
// that use them.
//
// Each scenario runs against all three clients: see [each]. A driver in testdata makes the calls,
// and proxies in front of real nodes inject the faults. What only one language has is tested in that
// language, by the other files in testdata. The tests of responses that are cut off use the same proxies
// for the Go client and the commands.
package packages

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// patience limits every wait. It's generous, because the machine may be very busy.
const patience = 2 * time.Minute

// atExit has what ends the shared cluster and drivers.
var atExit struct {
	sync.Mutex
	funcs []func()
}

func TestMain(m *testing.M) {
	testenv.SetParallel(12)
	code := nodetest.Main{M: m}.Run()
	for _, f := range slices.Backward(atExit.funcs) {
		f()
	}
	os.Exit(code)
}

// nodes is a running cluster with the meter "tokens" of docs/meters.md.
type nodes struct {
	*cluster.Cluster
	log *client.Client
}

func startNodes(ctx context.Context, binary string, o cluster.Options) (n nodes, err error) {
	o.Timeout = patience
	if n.Cluster, err = cluster.StartProcesses(ctx, binary, o); err != nil {
		return n, err
	}
	if n.log, err = n.Client(); err == nil {
		err = n.createMeter(ctx, oncelog.Meter{
			Name: "tokens", Topics: oncelog.TopicPatterns{"usage"}, Sum: "tokens", By: []string{"customer"}, Window: "month",
		})
	}
	if err != nil {
		return n, errors.Join(err, n.Close())
	}
	return n, nil
}

func (n nodes) createMeter(ctx context.Context, m oncelog.Meter) error {
	if _, err := n.log.CreateMeter(ctx, m); err != nil {
		return err
	}
	_, err := n.log.AwaitMeter(ctx, m.Name, nil)
	return err
}

// ownNodes starts a cluster for a test that breaks its nodes, or needs an empty log.
func ownNodes(t testing.TB, o cluster.Options) nodes {
	t.Helper()
	o.Dir = t.TempDir()
	n, err := startNodes(t.Context(), nodetest.Program(t), o)
	require.NoError(t, err)
	t.Cleanup(func() {
		n.log.Close()
		require.NoError(t, n.Close())
	})
	return n
}

// obj is a JSON object.
type obj = map[string]any
