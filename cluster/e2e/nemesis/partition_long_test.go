//go:build long

package nemesis

import (
	"context"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/poll"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/sleep"
)

// partitionVariable is how long the long partitions last, such as "70s".
const partitionVariable = "ONCELOG_PARTITION"

func partitionTime(t *testing.T) time.Duration {
	t.Helper()
	text := os.Getenv(partitionVariable)
	if text == "" {
		return 3 * time.Second
	}
	d, err := time.ParseDuration(text)
	require.NoError(t, err, partitionVariable)
	return d
}

func (ch *chaos) useErasures(t *testing.T) { ch.use(t, "erasures") }

// A node is unreachable for a long time. First its links fail, while gossip still sees it. Then
// it's paused, so that gossip considers it failed, too. It must stay a voter, and all nodes must
// find it again.
func TestLongPartition(t *testing.T) {
	t.Parallel()
	length := partitionTime(t)
	ch := newChaos(t, rig.Seed(t), (*chaos).useErasures)
	random := rand.New(rand.NewPCG(ch.seed, 0))
	ch.run(t, func(ctx context.Context) {
		links, err := ch.cluster.Links(ctx)
		require.NoError(t, err)
		apart := ch.nemesis.leader(ctx, random)
		links.Isolate(apart)
		ch.staysVoter(t, apart, oncelog.Alive, length)
		links.Heal()
		ch.wholeAgain(t, "links")

		apart = ch.nemesis.leader(ctx, random)
		require.NoError(t, apart.Pause())
		ch.staysVoter(t, apart, oncelog.Failed, length)
		require.NoError(t, apart.Continue())
		ch.wholeAgain(t, "a pause")
	})
	ch.requireWhole(t)
	t.Log(ch.summary(t))
}

// staysVoter requires that a node stays a voter while it's unreachable for the given time, and that
// gossip reports the given status for it.
func (ch *chaos) staysVoter(t *testing.T, apart *cluster.Node, seen oncelog.Liveness, length time.Duration) {
	t.Helper()
	for _, n := range ch.cluster.Alive() {
		if n != apart {
			require.NoError(t, ch.cluster.Await(t.Context(), "gossip to see it "+string(seen), func(ctx context.Context) error {
				return rig.CheckSees(ctx, n, apart, seen)
			}))
		}
	}
	sleep.For(t.Context(), length)
	for _, n := range ch.cluster.Alive() {
		if n != apart {
			require.NoError(t, rig.CheckVotes(t.Context(), n, ch.nemesis.started(), ""))
			require.NoError(t, rig.CheckSees(t.Context(), n, apart, seen))
		}
	}
}

// wholeAgain waits until all nodes are ready and gossip reports all of them alive.
func (ch *chaos) wholeAgain(t *testing.T, after string) {
	t.Helper()
	healed := time.Now()
	require.NoError(t, ch.cluster.WaitReady(t.Context()))
	ready := time.Since(healed)
	require.NoError(t, ch.cluster.Await(t.Context(), "gossip to see all alive", func(ctx context.Context) error {
		return poll.Each(ch.cluster.Alive(), func(n *cluster.Node) error {
			for _, other := range ch.nemesis.started() {
				if err := rig.CheckSees(ctx, n, other, oncelog.Alive); err != nil {
					return err
				}
			}
			return nil
		})
	}))
	require.NoError(t, restartAll(t.Context(), ch.cluster))
	t.Logf("after %s: all ready after %s, all seen alive after %s", after, ready.Round(time.Millisecond), time.Since(healed).Round(time.Millisecond))
}

// Pauses the leader for 4 s under load. No read may be stale, and no acknowledged event may be
// lost.
func TestLeaderPausedForFourSeconds(t *testing.T) {
	t.Parallel()
	ch := newChaos(t, rig.Seed(t), (*chaos).useErasures)
	random := rand.New(rand.NewPCG(ch.seed, 0))
	ch.run(t, func(ctx context.Context) {
		ch.await(t, "events to be stored", 50, history.Stored)
		old := ch.nemesis.leader(ctx, random)
		require.NoError(t, old.Pause())
		sleep.For(ctx, 4*time.Second)
		_, err := ch.cluster.Leader(ctx)
		require.NoError(t, err, "another node leads")
		require.NoError(t, old.Continue())
		ch.await(t, "events to be stored", 50, history.Stored)
	})
	ch.requireWhole(t)
	t.Log(ch.summary(t))
}
