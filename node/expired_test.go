package node

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

const oneDay = 24 * time.Hour

// expiring is a cluster on a test clock. It keeps the topic signup for an hour, and all other topics forever.
type expiring struct {
	t     *testing.T
	clock *TestClock
	nodes []*restartable
}

func startExpiring(t *testing.T) *expiring {
	t.Helper()
	x := &expiring{t: t, clock: newTestClock(t)}
	x.nodes = startCluster(t, func(c *Config) {
		c.DataDir, c.Temporary, c.TestClock = t.TempDir(), true, x.clock
		c.purgePatience = 20 * time.Second
	})
	for _, n := range x.nodes {
		n.c.Temporary = false // for restarts
	}
	require.NoError(t, x.nodes[0].service().SetRetention(t.Context(), oncelog.RetentionRule{Topic: "signup", MaxAge: time.Hour}))
	return x
}

// sharedBlock returns a batch with one signup with the password between kept events. There are enough kept events
// that the store doesn't shrink their block.
func sharedBlock(name string) []oncelog.Event {
	events := make([]oncelog.Event, 40)
	for i := range events {
		events[i] = someEvent(fmt.Sprint(name, i))
	}
	events[20].Topic, events[20].Payload = "signup", fmt.Appendf(nil, `{"password":%q,"salt":%q}`, password, rand.Text())
	return events
}

func (x *expiring) publish(n *restartable, events ...oncelog.Event) []oncelog.Receipt {
	x.t.Helper()
	receipts, err := n.service().PublishBatch(x.t.Context(), events)
	require.NoError(x.t, err)
	return receipts
}

func (x *expiring) advance(d time.Duration) {
	x.t.Helper()
	require.NoError(x.t, x.clock.Advance(x.t.Context(), d))
}

// awaitRound waits until some nodes have completed the current day's round.
func (x *expiring) awaitRound(nodes ...*restartable) {
	x.t.Helper()
	for _, n := range nodes {
		awaitRound(x.t, n.Node)
	}
}

func awaitRound(t *testing.T, n *Node) {
	t.Helper()
	require.Eventually(t, func() bool {
		next, err := n.group.Store.NextRound()
		return err == nil && next > n.group.LogTime()
	}, 2*time.Minute, 100*time.Millisecond, "the round of %s", n.config.Name)
}

// expire removes the signups so far.
func (x *expiring) expire() {
	x.t.Helper()
	x.advance(2 * time.Hour)
}

// withPassword returns the nodes that have the password in any file of a folder, or of the whole data directory.
func (x *expiring) withPassword(folder string) (names []string) {
	x.t.Helper()
	for _, n := range x.nodes {
		if hasPassword(x.t, filepath.Join(n.c.DataDir, folder)) {
			names = append(names, n.c.Name)
		}
	}
	return names
}

// flush puts the events into the stores' tables.
func (x *expiring) flush() {
	x.t.Helper()
	awaitSameState(x.t, x.nodes)
	for _, n := range x.nodes {
		_, err := n.group.Store.Flush()
		require.NoError(x.t, err)
	}
}

func (x *expiring) requireNoCopies() {
	x.t.Helper()
	awaitSameState(x.t, x.nodes)
	for _, n := range x.nodes {
		require.Zero(x.t, n.group.FSM.Restored(), "%s has needed a full copy", n.c.Name)
	}
}

func TestRemovedPayloadsLeaveEveryFileWithinADay(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		x, ctx, all := startExpiring(t), t.Context(), []string{"n1", "n2", "n3"}
		leader, others := leaderOf(t, x.nodes)
		epoch := leader.service().Epoch()
		var signups []oncelog.Event
		signUp := func(name string) {
			batch := sharedBlock(name)
			alone := batch[20]
			alone.EventID += "-alone"
			signups = append(signups, batch[20], alone)
			x.publish(leader, batch...)
			x.publish(leader, alone)
			x.flush()
		}
		signUp("first")
		require.Equal(t, all, x.withPassword(""))
		x.expire() // the first removal starts a round
		x.awaitRound(x.nodes...)
		require.Empty(t, x.withPassword(""), "after the first round")

		signUp("second")
		x.expire()
		require.EqualValues(t, len(signups), leader.group.Store.RemovedEvents())
		time.Sleep(time.Minute)
		require.Equal(t, all, x.withPassword("store"), "there is one round a day")
		x.advance(oneDay)
		x.awaitRound(x.nodes...)
		require.Empty(t, x.withPassword(""), "after the second round")

		for _, r := range x.publish(others[0], signups...) {
			require.Equal(t, oncelog.Duplicate, r.Status)
		}
		awaitSameState(t, x.nodes)
		require.Equal(t, all, x.withPassword(""), "the retry is in the Raft logs")
		x.advance(oneDay)
		x.awaitRound(x.nodes...)
		require.Empty(t, x.withPassword(""), "after the retry")

		x.requireNoCopies()
		for _, n := range x.nodes {
			totals, err := n.local().Aggregate(ctx, oncelog.Aggregation{}, oncelog.Linearizable)
			require.NoError(t, err)
			require.EqualValues(t, 2*39, totals.Count)
			erasures, err := n.service().Erasures(ctx)
			require.NoError(t, err)
			require.Zero(t, erasures)
			require.Equal(t, epoch, n.service().Epoch())
			require.Zero(t, n.group.Log.Purged())
		}
	})
}

func TestARoundKeepsWhatAnAbsentFollowerNeeds(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		x := startExpiring(t)
		leader, others := leaderOf(t, x.nodes)
		down, running := others[0], []*restartable{leader, others[1]}
		x.publish(leader, someEvent("before"))
		time.Sleep(3 * time.Second) // the nodes report their progress
		require.NoError(t, down.Close())
		x.publish(leader, sharedBlock("missed")...)
		x.expire()
		x.advance(oneDay)
		x.awaitRound(running...)
		for _, n := range running {
			require.False(t, hasPassword(t, filepath.Join(n.c.DataDir, "store")), n.c.Name)
			require.True(t, hasPassword(t, n.c.DataDir), "the Raft log of %s has the entry", n.c.Name)
		}

		down.restart()
		x.requireNoCopies()
		x.advance(oneDay)
		x.awaitRound(x.nodes...)
		require.Empty(t, x.withPassword(""))
		x.requireNoCopies()
	})
}

func TestAReturningNodeCatchesUpBeforeItsRound(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		x := startExpiring(t)
		leader, others := leaderOf(t, x.nodes)
		down, running := others[0], []*restartable{leader, others[1]}
		x.publish(leader, sharedBlock("first")...)
		x.expire()
		x.awaitRound(x.nodes...)
		x.publish(leader, sharedBlock("second")...)
		x.flush()
		require.NoError(t, down.Close())
		x.advance(oneDay)
		x.awaitRound(running...)

		// The node's round is due well before anyone can tell it about the second removal.
		for _, n := range running {
			require.NoError(t, n.Close())
		}
		down.restart()
		time.Sleep(10 * time.Second)
		for _, n := range running {
			n.restart()
		}
		x.awaitRound(down)
		require.False(t, hasPassword(t, down.c.DataDir))
	})
}

func TestARoundKeepsTheEntriesAfterACopy(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		x := startExpiring(t)
		leader, _ := leaderOf(t, x.nodes)
		x.publish(leader, someEvent("before"))
		held := leader.group.Store.Applied().Index
		leader.group.Truncation.Hold(held, 1<<30)
		x.publish(leader, sharedBlock("later")...)
		x.expire()
		x.awaitRound(leader)
		first, err := leader.group.Log.FirstIndex()
		require.NoError(t, err)
		require.Equal(t, held, first)
	})
}

// Without a test clock, a follower only knows the log's own time from its leader.
func TestEachNodeHasARoundOnTheNextDay(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes, ctx := startCluster(t), t.Context()
		leader, _ := leaderOf(t, nodes)
		require.NoError(t, leader.service().SetRetention(ctx, oncelog.RetentionRule{Topic: "signup", MaxEvents: 1}))
		for _, name := range []string{"first", "second"} {
			_, err := leader.service().PublishBatch(ctx, sharedBlock(name))
			require.NoError(t, err)
		}
		time.Sleep(time.Minute)
		tomorrow := raftfsm.NewTimeCheckpoint(leader.group.Tick()+uint64(oneDay.Milliseconds()), leader.group.Store.LastID())
		_, err := leader.asCluster().Propose(ctx, tomorrow)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		for _, n := range nodes {
			next, err := n.group.Store.NextRound()
			require.NoError(t, err)
			require.Equal(t, 2*oneDay, next, n.c.Name)
		}
	})
}

func TestARoundKeepsTheDigestOfASingleNode(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c, ctx := nodeWithTestClock(t, "n1"), t.Context()
		n := startReady(t, c)
		require.NoError(t, n.service().SetRetention(ctx, oncelog.RetentionRule{Topic: "signup", MaxAge: time.Hour}))
		_, err := n.service().PublishBatch(ctx, sharedBlock("first"))
		require.NoError(t, err)
		require.NoError(t, c.TestClock.Advance(ctx, 2*time.Hour))
		_, before := n.group.FSM.State()
		awaitRound(t, n)
		_, after := n.group.FSM.State()
		require.Equal(t, before, after)
	})
}

func TestThereAreNoRoundsUntilRetentionRemovesSomething(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		x := startExpiring(t)
		x.publish(x.nodes[0], someEvent("kept"))
		x.advance(10 * oneDay)
		time.Sleep(time.Minute)
		for _, n := range x.nodes {
			next, err := n.group.Store.NextRound()
			require.NoError(t, err)
			require.Zero(t, next)
			first, err := n.group.Log.FirstIndex()
			require.NoError(t, err)
			require.EqualValues(t, 1, first)
		}
	})
}

// nodeWithMeasuredDisk returns a node's settings, and the free disk space that the node sees.
func nodeWithMeasuredDisk(t *testing.T) (Config, *atomic.Uint64) {
	t.Helper()
	c, free := testNode(t, "n1"), new(atomic.Uint64)
	free.Store(1 << 30)
	c.store = func(o *store.Options) { o.FS = measuredDisk{vfs.Default, free} }
	return c, free
}

// A sweep writes new tables before it frees the old ones, and a full disk would stop the node.
func TestNoSweepBeginsOnANearlyFullDisk(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c, free := nodeWithMeasuredDisk(t)
		c.DiskReserve = 1 << 20
		n, ctx := startReady(t, c), t.Context()
		for _, name := range []string{"first", "second"} {
			_, err := n.service().PublishBatch(ctx, sharedBlock(name))
			require.NoError(t, err)
		}
		free.Store(1<<20 - 1)
		require.NoError(t, n.service().SetRetention(ctx, oncelog.RetentionRule{Topic: "signup", MaxEvents: 1}))
		time.Sleep(5 * time.Minute)
		require.Positive(t, n.group.Store.RemovedEvents())
		status, err := statusOfBackup(ctx, n, oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, http.StatusInsufficientStorage, status)
		stale, err := n.newBackup()
		require.NoError(t, err)
		require.NoError(t, stale.Close())
		require.Zero(t, stale.Swept())

		free.Store(1 << 30)
		awaitRound(t, n)
		free.Store(1<<20 - 1)
		status, err = statusOfBackup(ctx, n, oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, status, "nothing is left to sweep")
	})
}

// A round copies the entries that the log keeps for someone. That must neither fill the disk, nor take the room
// without which the node would drop those entries.
func TestARoundWaitsForRoomToCopyTheRaftLog(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, factor := range map[string]float64{"the copy may not fit": 1.5, "the copy would displace the entries": 4.5} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				c, free := nodeWithMeasuredDisk(t)
				c.DiskReserve, c.purgePatience = 1<<10, time.Second
				n, ctx := startReady(t, c), t.Context()
				held := n.group.Store.Applied().Index
				n.group.Truncation.Hold(held, 1<<30)
				for i := range 20 {
					_, err := n.service().PublishBatch(ctx, sharedBlock(fmt.Sprint(i)))
					require.NoError(t, err)
				}
				free.Store(uint64(factor * float64(n.group.Truncation.SizeFrom(0).Disk)))
				time.Sleep(time.Minute)
				require.NoError(t, n.service().SetRetention(ctx, oncelog.RetentionRule{Topic: "signup", MaxEvents: 1}))
				time.Sleep(90 * time.Second)
				require.Positive(t, n.group.Store.RemovedEvents())
				first, err := n.group.Log.FirstIndex()
				require.NoError(t, err)
				require.EqualValues(t, 1, first)

				free.Store(1 << 30)
				awaitRound(t, n)
				first, err = n.group.Log.FirstIndex()
				require.NoError(t, err)
				require.Equal(t, held, first)
			})
		})
	}
}
