package node

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/ingest"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/node/transport"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Another process may hold a port for another moment.
func TestStartWaitsForItsPorts(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	for _, addr := range []*string{&c.HTTPAddr, &c.RaftAddr, &c.GossipAddr} {
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", *addr)
		require.NoError(t, err)
		*addr = l.Addr().String()
		time.AfterFunc(100*time.Millisecond, func() { _ = l.Close() })
	}
	n, err := New(c)
	require.NoError(t, err)
	require.NoError(t, n.Close())
}

// bulky returns events that are large enough to fill small logs quickly.
func bulky(from, to int) []oncelog.Event {
	var es []oncelog.Event
	for i := from; i < to; i++ {
		e := someEvent(fmt.Sprintf("bulky-%d", i))
		e.Payload = []byte(fmt.Sprintf(`{"n":%d,"text":"%s"}`, i, bytesOf('x', 400)))
		es = append(es, e)
	}
	return es
}

// The log is truncated often. A follower that needs the truncated part gets a snapshot.
func TestAFollowerBehindTheLogGetsASnapshotAndKnowsEveryKey(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t, func(c *Config) { c.SnapshotBytes, c.TrailingBytes = 64<<10, 1 })
		leader, others := leaderOf(t, nodes)
		lagging, alive := others[0], others[1]
		require.NoError(t, lagging.Close())
		const n = 3000
		for at := 0; at < n; at += 100 {
			_, err := alive.publish(t.Context(), bulky(at, at+100))
			require.NoError(t, err)
		}
		at := lagging.group.Store.Applied().Index
		require.Eventually(t, func() bool {
			kept, err1 := leader.group.Log.FirstIndex()
			alsoKept, err2 := alive.group.Log.FirstIndex()
			return err1 == nil && err2 == nil && min(kept, alsoKept) > at+1
		}, time.Minute, 10*time.Millisecond, "the part that the follower needs is truncated")

		lagging.restart()
		awaitReady(t, lagging.Node)
		require.Eventually(t, func() bool {
			first, err := lagging.group.Log.FirstIndex()
			return err == nil && (first == 0 || first > at)
		}, time.Minute, time.Millisecond, "what its log held before the snapshot goes: some of it may never have been committed")
		for at := 0; at < n; at += 500 {
			receipts, err := lagging.publish(t.Context(), bulky(at, at+500))
			require.NoError(t, err)
			for i, r := range receipts {
				require.Equal(t, oncelog.Receipt{Key: r.Key, Status: oncelog.Duplicate, ID: uint64(at + i + 1)}, r)
			}
		}
		requireCounters(t, nodes, store.Counters{Received: 2 * n, Unique: n, Duplicates: n})
		for _, node := range nodes {
			require.Less(t, sizeOf(t, filepath.Join(node.c.DataDir, raftlog.File)), int64(40<<20), "the log on disk is bounded")
		}
	})
}

// sizeOf returns the size of a file, or of all files in a directory.
func sizeOf(t *testing.T, path string) (size int64) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(path, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return err
	}))
	return size
}

// lossySubmitter loses the leader's reply after the batch has been applied.
type lossySubmitter struct {
	*Node
	lost atomic.Int64
}

func (l *lossySubmitter) submit(ctx context.Context, command []byte) ([]store.Outcome, error) {
	outcomes, err := l.Node.submit(ctx, command)
	if err == nil && l.lost.Add(1)%3 != 0 {
		return nil, oncelog.ErrOutcomeUnknown
	}
	return outcomes, err
}

// A node retries a batch whose reply was lost after the commit.
func TestABatchWhoseReplyIsLostIsAppliedOnce(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		_, others := leaderOf(t, nodes)
		n := others[0]
		lossy := lossySubmitter{Node: n.Node}
		n.proposer.Close() // it hasn't sent anything yet, and is replaced
		own := n.dir.Identity()
		n.proposer = ingest.NewProposer(raftfsm.SessionID{Node: own.NodeID, Run: own.Session()}, lossy.submit, n.leaderMoved, n.config.QueueBytes)
		n.background.Go(n.proposer.Run)
		for round := range 5 { // each round has at least one batch, and two replies are lost
			var asking sync.WaitGroup
			for i := range 6 {
				asking.Go(func() {
					e := someEvent(fmt.Sprint(round, i))
					receipts, err := n.publish(t.Context(), []oncelog.Event{e, e})
					require.NoError(t, err)
					require.Equal(t, oncelog.Stored, receipts[0].Status, "answered as the first time")
					require.Equal(t, oncelog.Duplicate, receipts[1].Status)
				})
			}
			asking.Wait()
		}
		require.GreaterOrEqual(t, lossy.lost.Load(), int64(15), "replies were lost")
		requireCounters(t, nodes, store.Counters{Received: 60, Unique: 30, Duplicates: 30})
	})
}

// A node that has lost its disk returns at its old address while another voter is down. It must not
// vote: two of the three voters would then form a majority, but one of them remembers nothing.
func TestAWipedNodeHasNoVoteUntilItHasCaughtUp(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		_, err := nodes[0].publish(t.Context(), bulky(0, 100))
		require.NoError(t, err)
		stays, wiped, away := nodes[0], nodes[1], nodes[2]
		before := wiped.ID()
		require.NoError(t, away.Close())
		require.NoError(t, wiped.Close())
		require.NoError(t, os.RemoveAll(wiped.c.DataDir))
		wiped.restart()
		require.NotEqual(t, before, wiped.ID())

		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err = stays.publish(ctx, []oncelog.Event{someEvent("lonely")})
		require.Error(t, err, "one of three, and one that remembers nothing, are no quorum")
		require.Zero(t, wiped.group.Store.Applied().Index)

		away.restart()
		awaitReady(t, away.Node, stays.Node)
		require.Eventually(t, func() bool {
			c, err := stays.service().Cluster(t.Context())
			if err != nil || len(c.Nodes) != 3 {
				return false
			}
			for _, m := range c.Nodes {
				if m.ID == before || m.Role == oncelog.Nonvoter {
					return false
				}
			}
			return true
		}, time.Minute, 50*time.Millisecond, "the new node takes the place of the one it was")
		receipts, err := wiped.publish(t.Context(), bulky(0, 100))
		require.NoError(t, err)
		for i, r := range receipts {
			require.Equal(t, oncelog.Duplicate, r.Status)
			require.Equal(t, uint64(i+1), r.ID)
		}
	})
}

// A new leader has nothing to commit until someone publishes an event. It must still serve reads.
func TestAReadRightAfterAnElectionAnswers(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		for range 5 {
			handOver(t, nodes[0].Node, "")
			for _, n := range nodes {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				_, err := n.service().Stats(ctx, oncelog.Linearizable)
				cancel()
				require.NoError(t, err)
			}
		}
	})
}

// Raft alone would wait up to 10 s between attempts to reach a follower that was down.
func TestAPeerThatIsBackIsReachedSoon(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		away := others[0]
		to := away.group.Transport.LocalAddr()
		require.NoError(t, away.Close())
		streams := transport.RaftLayer{Streams: transport.NewStreams("the test"), Dialer: leader.dialer}
		dialled := make(chan error, 1)
		go func() {
			conn, err := streams.Dial(to, time.Minute)
			if err == nil {
				err = conn.Close()
			}
			dialled <- err
		}()
		select {
		case err := <-dialled:
			require.Fail(t, "nobody is there", "%v", err)
		case <-time.After(3 * transport.RedialPause):
		}
		away.restart()
		require.NoError(t, <-dialled)
		awaitReady(t, away.Node)

		// Nothing responds at the other node's address, as if its machine were off.
		require.NoError(t, others[1].Close())
		silent, err := others[1].c.Network.Listen(t.Context(), "tcp", others[1].raftAddr())
		require.NoError(t, err)
		defer func() { require.NoError(t, silent.Close()) }()
		go func() {
			_, err := streams.Dial(others[1].group.Transport.LocalAddr(), time.Minute)
			dialled <- err
		}()
		_, err = silent.Accept()
		require.NoError(t, err)
		require.NoError(t, streams.Close())
		select {
		case err := <-dialled:
			require.ErrorIs(t, err, net.ErrClosed)
		case <-time.After(time.Millisecond):
			require.Fail(t, "a node that stops waits for one that is off")
		}
	})
}
