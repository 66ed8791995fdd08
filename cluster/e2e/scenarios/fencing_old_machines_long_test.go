//go:build long

package scenarios

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// restoresVariable is how many times a backup is restored next to old machines.
const restoresVariable = "ONCELOG_RESTORES"

// All machines of a cluster stop, and a backup is restored on another one. Later the old machines
// return. Exactly one of the two logs must accept events, and it must have every event that was
// acknowledged since the restore.
//
// Logs can only notice each other while both run. So a node of the restored log must be running by
// the time that a majority of the old machines is.
func TestRestoreNextToOldMachines(t *testing.T) {
	t.Parallel()
	seed := rig.Seed(t)
	t.Logf("repeat with: %s=%d", rig.SeedVariable, seed)
	for i := range rig.NumberFromEnv(t, restoresVariable, 1) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, uint64(i)))
			// In the first round, the restored log restarts. TestOldMachinesReturnBesideARestoredLog in
			// package node has the easier cases, in which it keeps running.
			testOldMachines(t, random, random.IntN(2) == 0, i%3 == 0)
		})
	}
}

// testOldMachines restores a backup, and starts the old machines after a random delay. If they have
// moved, the restored log runs at their previous addresses. With together, the restored log
// restarts at the same time.
func testOldMachines(t *testing.T, random *rand.Rand, moved, together bool) {
	ctx := t.Context()
	old, restored := &writtenLog{Cluster: rig.Processes(t)}, &writtenLog{}
	before := old.publishSome(t, "before the backup")
	saved, err := rig.BackUp(ctx, old.Nodes()[0], filepath.Join(t.TempDir(), "events.backup"))
	require.NoError(t, err)
	after := old.publishSome(t, "after the backup")
	require.NoError(t, old.Kill())

	restored.Cluster, err = cluster.NewProcesses(nodetest.Program(t), cluster.Options{Timeout: rig.Patience, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, restored.Cluster)
	if moved {
		for i, n := range old.Nodes() {
			require.NoError(t, os.Rename(n.Dir(), restored.Nodes()[i].Dir()))
		}
		old, restored = restored, old
	}
	_, err = saved.Restore(restored.Nodes()[0].Dir(), restored.Nodes()[0].Name())
	require.NoError(t, errors.Join(err, saved.Close()))

	since := newLedger()
	publishing, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { old.publishTo(publishing, &since) })
	running.Go(func() { restored.publishTo(publishing, &since) })

	var starting sync.WaitGroup
	own := rand.New(rand.NewPCG(random.Uint64(), 0))
	starting.Go(func() { restored.start(t, own, restored.Nodes()) })
	if together || random.IntN(3) > 0 {
		require.NoError(t, restored.Await(ctx, "the restored log to accept events", func(context.Context) error {
			if restored.acknowledged.Load() == 0 {
				return errors.New("it has acknowledged none")
			}
			return nil
		}))
	}
	sleep.For(ctx, rig.Between(random, 0, 10*time.Second))
	returning := old.Nodes()[random.IntN(2):] // a majority, or all
	t.Logf("%d old machines return; the restored log has acknowledged %d events", len(returning), restored.acknowledged.Load())
	if together {
		starting.Wait()
		require.NoError(t, restored.Kill())
		restored.start(t, nil, restored.Nodes())
		old.start(t, nil, returning[:1])
		restored.awaitRunning(t)
		random, returning = nil, returning[1:]
	}
	old.start(t, random, returning)
	starting.Wait()
	// A log that wrongly accepts events first needs a leader.
	sleep.For(ctx, 15*time.Second)
	stop()
	running.Wait()

	byOld, byRestored := old.acknowledged.Load(), restored.acknowledged.Load()
	t.Logf("since the restore, the old log has acknowledged %d events, and the restored one %d", byOld, byRestored)
	require.True(t, byOld == 0 || byRestored == 0, "both logs accept events")
	accepts, held := restored, []*ledger{before, &since}
	if byOld > 0 {
		accepts, held = old, append(held, after)
	}
	require.NoError(t, accepts.Await(ctx, "a log to accept events", func(ctx context.Context) error {
		return poll.Each(accepts.Alive(), func(n *cluster.Node) error { return accepts.publish(ctx, n, "at the end", &since) })
	}))
	contents, err := accepts.Contents(ctx)
	require.NoError(t, err)
	for _, l := range held {
		l.requireHeld(t, contents)
	}
}

// writtenLog is a cluster, with the number of events that it has acknowledged since the restore.
type writtenLog struct {
	*cluster.Cluster
	acknowledged atomic.Int64
}

// publishSome publishes events before the restore.
func (l *writtenLog) publishSome(t *testing.T, topic string) *ledger {
	t.Helper()
	log, err := l.Client()
	require.NoError(t, err)
	defer log.Close()
	held := newLedger()
	for i := range 20 {
		r, err := log.Publish(t.Context(), rig.Event(topic, fmt.Sprint(i)))
		require.NoError(t, err)
		held.add(r)
	}
	return &held
}

// publishTo publishes events to each node until ctx ends.
func (l *writtenLog) publishTo(ctx context.Context, held *ledger) {
	var clients sync.WaitGroup
	for _, n := range l.Nodes() {
		clients.Go(func() {
			for i := 0; sleep.For(ctx, 50*time.Millisecond); i++ {
				_ = l.publish(context.WithoutCancel(ctx), n, fmt.Sprintf("%s, %d", n.URL(), i), held)
			}
		})
	}
	clients.Wait()
}

// publish publishes an event to a node, and records the receipt.
func (l *writtenLog) publish(ctx context.Context, n *cluster.Node, id string, held *ledger) error {
	ctx, cancel := context.WithTimeout(ctx, poll.AskTimeout)
	defer cancel()
	r, err := n.Client().Publish(ctx, rig.Event("since the restore", id))
	if err == nil {
		l.acknowledged.Add(1)
		held.add(r)
	}
	return err
}

// awaitRunning waits until all nodes that were started respond, with or without a leader.
func (l *writtenLog) awaitRunning(t *testing.T) {
	t.Helper()
	require.NoError(t, l.Await(t.Context(), "the nodes to respond", func(ctx context.Context) error {
		return poll.Each(l.Alive(), func(n *cluster.Node) error { _, err := rig.Stats(ctx, n, oncelog.Stale); return err })
	}))
}

// start starts nodes, with pauses if random isn't nil.
func (l *writtenLog) start(t *testing.T, random *rand.Rand, nodes []*cluster.Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Start(); err != nil {
			t.Error(err)
		}
		if random != nil {
			sleep.For(t.Context(), rig.Between(random, 0, 4*time.Second))
		}
	}
}
