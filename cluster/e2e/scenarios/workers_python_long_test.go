//go:build long

package scenarios

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/node/testenv"
)

// Every event must be processed, and only a few of them twice, while a worker and the leader are
// killed.
func TestPythonWorkersOutliveAWorkerAndTheLeader(t *testing.T) {
	const events = 10_000
	c := securedProcesses(t)
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	tasks := make([]task, events)
	for n := range tasks {
		tasks[n] = task{N: n, Takes: 0.001}
	}
	publishTasks(t, log, "busy", tasks...)
	var workers []*worker
	for range 4 {
		workers = append(workers, startWorker(t, "busy", `{"lease_seconds": 5}`, accessTo(t, c)))
	}
	times := make(map[int]int)
	awaitDone := func(most int) {
		t.Helper()
		testenv.Eventually(t, func() bool {
			clear(times)
			for _, w := range workers {
				for _, n := range w.tasks(t, "done") {
					times[n]++
				}
			}
			return len(times) >= most
		}, time.Minute, 20*time.Millisecond, fmt.Sprintf("%d of %d", len(times), most))
	}

	awaitDone(events / 5)
	require.NoError(t, workers[0].Process.Kill())
	leader, err := c.Leader(t.Context())
	require.NoError(t, err)
	require.NoError(t, leader.Kill())
	t.Logf("%d events were processed when a worker and the leader were killed", len(times))
	awaitDone(events)
	for _, w := range workers[1:] {
		t.Logf("a worker stopped within %s", w.stop(t, syscall.SIGTERM))
	}
	repeated := -events
	for _, n := range times {
		repeated += n
	}
	t.Logf("%d of %d events were processed, and %d of them twice", len(times), events, repeated)
	require.Less(t, repeated, events/10)
	state, err := log.ConsumerState(t.Context(), "busy")
	require.NoError(t, err)
	require.Zero(t, state.Lag)
}
