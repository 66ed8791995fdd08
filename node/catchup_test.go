package node

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// absence is a cluster with very short logs, one of whose nodes is away.
type absence struct {
	t       *testing.T
	all     []*restartable
	present []*restartable
	away    *restartable
}

// largeStore is a store, in MiB, whose copy would cost more than the entries that these tests let a node miss.
const largeStore = 6

func startAbsence(t *testing.T, storeMiB int, change func(*Config)) *absence {
	t.Helper()
	nodes := startCluster(t, func(c *Config) {
		c.SnapshotBytes, c.TrailingBytes = 128<<10, 1
		change(c)
	})
	a := &absence{t: t, all: nodes, present: nodes[:2], away: nodes[2]}
	// A node that fell behind now could get a copy, for which the leader would keep all entries for a minute.
	for range storeMiB * eventsPerMiB {
		a.publishOne()
		awaitSameState(t, nodes)
	}
	applied := awaitSameState(t, nodes).Applied.Index
	a.await("the others know how far it has come", func(n *restartable) bool {
		return n.monitor.Answers()[a.away.group.Self].Applied >= applied
	})
	require.NoError(t, a.away.Crash())
	return a
}

const eventsPerMiB = 4

// publish publishes events that can't be compressed much.
func (a *absence) publish(mebibytes int) {
	a.t.Helper()
	for range mebibytes * eventsPerMiB {
		a.publishOne()
	}
}

func (a *absence) publishOne() {
	a.t.Helper()
	noise := make([]byte, 1<<20/eventsPerMiB/2) // each byte becomes two digits
	_, _ = rand.Read(noise)
	e := someEvent(rand.Text())
	e.Payload = fmt.Appendf(nil, `{"noise":"%x"}`, noise)
	_, err := a.present[0].Publish(a.t.Context(), e)
	require.NoError(a.t, err)
}

// await waits for a condition on both nodes that are present.
func (a *absence) await(what string, holds func(*restartable) bool) {
	a.t.Helper()
	for _, n := range a.present {
		testenv.Eventually(a.t, func() bool { return holds(n) }, 2*time.Minute, 20*time.Millisecond, what)
	}
}

func (a *absence) awaitStatus(holds func(oncelog.Cluster) bool) {
	a.t.Helper()
	for _, n := range a.present {
		awaitStatus(a.t, n.Node, holds)
	}
}

// catchesUp is the condition that the status says how the absent node will catch up.
func catchesUp(how oncelog.CatchUp) func(oncelog.Cluster) bool {
	return func(view oncelog.Cluster) bool {
		return slices.ContainsFunc(view.Nodes, func(m oncelog.Member) bool { return m.Name == "n3" && m.CatchUp == how })
	}
}

func (a *absence) awaitGivenUp() {
	a.t.Helper()
	a.await("the entries are dropped", func(n *restartable) bool { return n.tracker.HasGivenUp(a.away.group.Self) })
	a.awaitStatus(catchesUp(oncelog.FromCopy))
}

// end brings the node back, and returns how many copies of the store it has needed.
func (a *absence) end() (copies uint64) {
	a.t.Helper()
	a.away.restart()
	awaitReady(a.t, a.away.Node)
	awaitSameState(a.t, a.all)
	return a.away.group.FSM.Restored()
}

func TestANodeGetsOnlyWhatItHasMissed(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := startAbsence(t, largeStore, func(*Config) {})
		a.publish(2)
		a.awaitStatus(catchesUp(oncelog.FromLog))

		leader, others := leaderOf(t, a.present)
		handOver(t, leader.Node, others[0].c.Name)
		_, err := leader.service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{1}}, "")
		require.NoError(t, err)
		awaitPending(t, leader.Node, "n3")

		// One node restarts with its record of the absence, and the other has to guess.
		a.await("the absence is saved", func(n *restartable) bool {
			_, err := os.Stat(filepath.Join(n.c.DataDir, "absent.json"))
			return err == nil
		})
		for _, n := range a.present {
			require.NoError(t, n.Crash())
		}
		require.NoError(t, os.WriteFile(filepath.Join(a.present[1].c.DataDir, "absent.json"), []byte("{"), 0o600))
		for _, n := range a.present {
			n.restart()
		}
		a.publish(1)
		awaitStatus(t, a.present[0].Node, catchesUp(oncelog.FromLog))
		a.await("the log is long", func(n *restartable) bool { return n.group.Truncation.SizeFrom(0).Data > 3<<20 })

		require.Zero(t, a.end())
		awaitPending(t, leader.Node)
		a.await("the space is returned", func(n *restartable) bool { return n.group.Log.FileSize() < 2<<20 })
		a.awaitStatus(catchesUp(""))
	})
}

func TestEntriesAreOnlyKeptWithinLimits(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	t.Run("the setting", func(t *testing.T) {
		t.Parallel()
		inBubble(t, func(t *testing.T) {
			a := startAbsence(t, largeStore, func(c *Config) { c.CatchUpBytes = 1 << 20 })
			a.publish(2)
			a.awaitGivenUp()

			// An erasure doesn't wait an hour for a node that needs a copy anyway.
			_, id := publishPassword(t, a.present[0].Node)
			_, err := a.present[0].service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{id}}, "")
			require.NoError(t, err)
			awaitPending(t, a.present[0].Node, "n3")
			require.Positive(t, a.end())
		})
	})
	t.Run("a nearly full disk", func(t *testing.T) {
		t.Parallel()
		inBubble(t, func(t *testing.T) {
			var free atomic.Uint64
			free.Store(1 << 30)
			a := startAbsence(t, largeStore, func(c *Config) {
				c.DiskReserve = 1 << 20
				c.free = func() (uint64, error) { return free.Load(), nil }
			})
			a.publish(2)
			a.awaitStatus(catchesUp(oncelog.FromLog))
			free.Store(6 << 20)
			a.awaitGivenUp()
			a.publish(1)
			require.Positive(t, a.end())
		})
	})
	t.Run("an erased event", func(t *testing.T) {
		t.Parallel()
		inBubble(t, func(t *testing.T) {
			a := startAbsence(t, largeStore, func(c *Config) { c.purgePatience = time.Second })
			_, id := publishPassword(t, a.present[0].Node)
			a.publish(2)
			a.awaitStatus(catchesUp(oncelog.FromLog))
			_, err := a.present[0].service().Erase(t.Context(), oncelog.Erasure{IDs: []uint64{id}}, "")
			require.NoError(t, err)
			awaitPending(t, a.present[0].Node, "n3")
			require.False(t, hasPassword(t, a.present[0].c.DataDir) || hasPassword(t, a.present[1].c.DataDir))
			a.awaitGivenUp()
			require.Positive(t, a.end())
		})
	})
}
