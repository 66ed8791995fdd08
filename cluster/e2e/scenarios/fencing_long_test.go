//go:build long

package scenarios

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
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

// drillsVariable is how many times the power fails after a drill.
const drillsVariable = "ONCELOG_DRILLS"

// saysFenced is how a node of a fenced log begins its explanation.
const saysFenced = "this log is fenced"

// restoreInto returns a new cluster whose first node has a backup of l. It starts no node.
func (l *writtenLog) restoreInto(t *testing.T, o cluster.Options) *writtenLog {
	t.Helper()
	saved, err := rig.BackUp(t.Context(), l.Nodes()[0], filepath.Join(t.TempDir(), "events.backup"))
	require.NoError(t, err)
	o.Timeout, o.Dir = rig.Patience, t.TempDir()
	c := rig.New(t, nodetest.Program(t), o)
	_, err = saved.Restore(c.Nodes()[0].Dir(), c.Nodes()[0].Name())
	require.NoError(t, errors.Join(err, saved.Close()))
	return &writtenLog{Cluster: c}
}

// keepPublishing publishes to all nodes of l until the test ends.
func (l *writtenLog) keepPublishing(t *testing.T) {
	t.Helper()
	held := newLedger()
	var running sync.WaitGroup
	running.Go(func() { l.publishTo(t.Context(), &held) })
	t.Cleanup(running.Wait)
}

// awaitFenced waits until all running nodes say that their log is fenced.
func (l *writtenLog) awaitFenced(t *testing.T) {
	t.Helper()
	require.NoError(t, l.Await(t.Context(), "the log to be fenced", func(ctx context.Context) error {
		return poll.Each(l.Alive(), func(n *cluster.Node) error {
			if err := rig.CheckReady(ctx, n); err == nil || !strings.Contains(err.Error(), saysFenced) {
				return errors.Join(errors.New("it reports no fence"), err)
			}
			return nil
		})
	}))
}

// awaitStored waits until each running node has acknowledged an event.
func (l *writtenLog) awaitStored(t *testing.T, id string, held *ledger) {
	t.Helper()
	require.NoError(t, l.Await(t.Context(), "the log to accept events", func(ctx context.Context) error {
		return poll.Each(l.Alive(), func(n *cluster.Node) error { return l.publish(ctx, n, id, held) })
	}))
}

// Someone restores a backup as a drill, without a cluster name. The copy steps back, and is left
// running. Then the power fails again and again, and the machines boot in any order.
func TestAForgottenDrillNeverStopsProduction(t *testing.T) {
	t.Parallel()
	production := &writtenLog{Cluster: rig.Processes(t)}
	seed := rig.Seed(t)
	t.Logf("repeat with: %s=%d", rig.SeedVariable, seed)
	random, held := rand.New(rand.NewPCG(seed, 0)), production.publishSome(t, "before the backup")
	drill := production.restoreInto(t, cluster.Options{Nodes: 1})
	drill.keepPublishing(t)
	drill.start(t, nil, drill.Nodes())
	drill.awaitFenced(t)

	for round := range rig.NumberFromEnv(t, drillsVariable, 2) {
		require.NoError(t, errors.Join(production.Kill(), drill.Kill()))
		machines := slices.Concat(drill.Nodes(), production.Nodes())
		if round == 0 {
			// The hardest case: the drill is first, and production has no events that the drill lacks.
			drill.start(t, nil, drill.Nodes())
			rig.Leader(t, drill.Cluster)          // without one, no log could accept events
			sleep.For(t.Context(), 3*time.Second) // it would be accepting events by now
			machines = machines[1:]
		}
		random.Shuffle(len(machines), func(i, j int) { machines[i], machines[j] = machines[j], machines[i] })
		for _, n := range machines {
			require.NoError(t, n.Start())
			sleep.For(t.Context(), rig.Between(random, 0, 2*time.Second))
		}
		production.awaitStored(t, fmt.Sprint("round ", round), held)
		drill.awaitFenced(t)
		require.Zero(t, drill.acknowledged.Load())
		t.Logf("power loss %d: production accepts events; %d of its nodes booted before the drill", round+1, max(slices.Index(machines, drill.Nodes()[0]), 0))
	}
	contents, err := production.Contents(t.Context())
	require.NoError(t, err)
	held.requireHeld(t, contents)
}

// The old machines are back and refuse events. Then a second node joins the restored log over a
// slow link. While it copies, its store knows nothing about the log's origins.
func TestOldMachinesStayFencedWhileANodeCopies(t *testing.T) {
	t.Parallel()
	ctx, old := t.Context(), &writtenLog{Cluster: rig.Processes(t)}
	large := rig.Event("large", "")
	for i := range 20 {
		large.EventID, large.Payload = fmt.Sprint(i), fmt.Appendf(nil, `{"text":%q}`, randomText(60_000))
		require.NoError(t, old.Await(ctx, "a large event to be stored", func(ctx context.Context) error {
			_, err := old.Nodes()[0].Client().Publish(ctx, large)
			return err
		}))
	}
	restored, held := old.restoreInto(t, cluster.Options{Links: true}), newLedger()
	require.NoError(t, old.Kill())
	first, second := restored.Nodes()[0], restored.Nodes()[1]
	require.NoError(t, first.Start())
	restored.awaitStored(t, "after the restore", &held)
	old.keepPublishing(t)
	old.start(t, nil, old.Nodes())
	old.awaitFenced(t)
	rig.Leader(t, old.Cluster) // without one, no log could accept events

	own, err := rig.Identity(first)
	require.NoError(t, err)
	link := rig.Hooks.Proxies(restored.Cluster)[1].Link(own.NodeID)
	link.Throttle(8 << 10)
	require.NoError(t, second.Start())
	require.NoError(t, restored.Await(ctx, "the copying node to learn the old addresses", func(context.Context) error {
		if joined, err := rig.Identity(second); err != nil || len(joined.Former) == 0 {
			return errors.Join(errors.New("it hasn't"), err)
		}
		return nil
	}))
	sleep.For(ctx, 3*time.Second) // it calls them twice a second

	// After this, the old machines only hear from the node that copies.
	require.NoError(t, errors.Join(first.Kill(), old.Kill()))
	old.start(t, nil, old.Nodes())
	rig.Leader(t, old.Cluster) // without one, no log could accept events
	sleep.For(ctx, 3*time.Second)
	old.awaitFenced(t)
	require.Zero(t, old.acknowledged.Load())
	copied, err := rig.Stats(ctx, second, oncelog.Stale)
	require.NoError(t, err)
	require.Zero(t, copied.Unique, "it was copying all the time")
	joined, err := rig.Identity(second)
	require.NoError(t, err)
	require.Equal(t, own.Lineage.Origins, joined.Lineage.Origins, "its directory has the lineage before its store does")
}

// randomText returns text that doesn't compress.
func randomText(size int) string {
	text := make([]byte, size)
	for i := range text {
		text[i] = byte('a' + rand.IntN(26))
	}
	return string(text)
}

// A copy accepts events while production is off, so production yields when it starts. It explains
// why, and a person lets it continue after all.
func TestAPersonLetsAFencedLogContinue(t *testing.T) {
	t.Parallel()
	ctx, production := t.Context(), &writtenLog{Cluster: rig.Processes(t)}
	held, elsewhere := production.publishSome(t, "before the backup"), newLedger()
	copied := production.restoreInto(t, cluster.Options{Nodes: 1})
	require.NoError(t, production.Kill())
	copied.start(t, nil, copied.Nodes())
	copied.awaitStored(t, "only in the copy", &elsewhere)
	production.start(t, nil, production.Nodes())
	production.awaitFenced(t)

	asked := production.Nodes()[1]
	_, err := asked.Client().Publish(ctx, rig.Event("t", "refused"))
	require.ErrorIs(t, err, oncelog.ErrNotApplied)
	require.ErrorContains(t, err, "oncelog unfence --targets "+asked.URL())
	require.NotContains(t, err.Error(), "quorum")
	require.Contains(t, rig.Metrics(t, asked), `oncelog_cluster_refusing_events{reason="fenced"} 1`)
	unfence := func(ctx context.Context) (string, error) {
		out, err := exec.CommandContext(ctx, nodetest.Program(t), "unfence", "--targets", asked.URL(), "--output", "json").CombinedOutput()
		return string(out), err
	}
	said, err := unfence(ctx)
	require.Error(t, err)
	require.Contains(t, said, "is accepting events")

	require.NoError(t, copied.Kill())
	require.NoError(t, production.Await(ctx, "the command to succeed", func(ctx context.Context) (err error) {
		said, err = unfence(ctx)
		return err
	}))
	var lifted struct {
		InsteadOf string `json:"instead_of"`
	}
	require.NoError(t, json.Unmarshal([]byte(said), &lifted), said)
	other, err := rig.Identity(copied.Nodes()[0])
	require.NoError(t, err)
	require.Equal(t, other.Cluster(), lifted.InsteadOf)
	production.awaitStored(t, "after all", held)
	require.Contains(t, rig.Metrics(t, asked), `oncelog_cluster_refusing_events{reason="fenced"} 0`)

	// If both start together now, only that decision keeps the copy from winning.
	require.NoError(t, production.Kill())
	production.start(t, nil, production.Nodes()[:1])
	production.awaitRunning(t)
	copied.start(t, nil, copied.Nodes())
	copied.awaitFenced(t)
	production.start(t, nil, production.Nodes()[1:])
	production.awaitStored(t, "after a restart", held)
}
