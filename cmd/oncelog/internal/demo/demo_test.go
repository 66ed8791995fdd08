package demo

import (
	"context"
	"io"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
	"github.com/oncelog/oncelog/loadgen"
)

func TestReport(t *testing.T) {
	t.Parallel()
	r := Report{Killed: "n2", Successor: "n3", AckedBefore: 10_000, ElectionSeconds: 0.614, GapSeconds: 0.59}
	require.False(t, r.OK(), "a report without a verdict is not OK")
	r.Load.Verdict = &loadgen.Verdict{OK: true}
	require.True(t, r.OK())
}

func TestRaceCountsWhatDidNotFit(t *testing.T) {
	t.Parallel()
	var r Race
	for _, granted := range []int64{14, 16, 13} { // 14 of 24 requests fit
		r.addCustomer(granted)
	}
	require.Equal(t, Race{Customers: 3, Granted: 43, Refused: 29, Overspent: 2, WrongRefusals: 1}, r)
}

func TestTooFewEvents(t *testing.T) {
	t.Parallel()
	o := DefaultOptions()
	o.Workload.Events = MinEvents - 1
	_, err := Run(t.Context(), o)
	require.ErrorIs(t, err, cluster.ErrOptions)
}

// On a busy machine, an election may take so long that the rest of the load follows at full speed
// and ends before the nodes have named the next leader. That's no reason to fail. Here, servers
// respond in place of the nodes.
func TestTheLoadMayEndBeforeTheNextLeaderIsKnown(t *testing.T) {
	t.Parallel()
	c, err := cluster.NewProcesses(nodetest.Idle(t), cluster.Options{Nodes: Nodes, Dir: t.TempDir()})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	o := DefaultOptions()
	o.Narration = io.Discard
	d := &demonstration{Options: o, Cluster: c}
	publish := func(events int64) {
		for d.meter.Acked() < events {
			d.meter.Record(loadgen.Operation{Outcome: loadgen.Stored})
		}
	}
	publish(o.Workload.Events / 3)
	during, end := context.WithCancelCause(t.Context())
	defer end(nil)
	for _, n := range c.Nodes() {
		require.NoError(t, n.Start())
		nodetest.Serve(t, n.Addresses().HTTP, func(w http.ResponseWriter, _ *http.Request) {
			publish(o.Workload.Events)
			end(errLoadOver)
			text, err := wire.Encode(&oncelog.Cluster{Leader: "n2"})
			assert.NoError(t, err)
			_, _ = w.Write(text)
		})
	}
	require.NoError(t, d.failover(t.Context(), during, c.Node("n1")))
	require.Equal(t, "n2", d.report.Successor)
}
