package node

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/internal/ingest"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

func TestMain(m *testing.M) {
	testenv.SetParallel(8)
	testenv.CollectLessOften()
	// memberlist's last exchange may continue for one timeout after Shutdown. bbolt leaves a
	// goroutine behind when it panics on a corrupted file.
	goleak.VerifyTestMain(m,
		goleak.IgnoreAnyFunction("go.etcd.io/bbolt.(*DB).freepages.func2"),
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).triggerFunc"),
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).pushPullTrigger"))
}

// PublishBatch validates and publishes events, as the API does.
func (s service) PublishBatch(ctx context.Context, events []oncelog.Event) ([]oncelog.Receipt, error) {
	checked := make([]oncelog.Event, len(events))
	for i, e := range events {
		var err error
		if checked[i], err = wire.Checked(e); err != nil {
			return nil, fmt.Errorf("event %d: %w", i, err)
		}
	}
	return s.publish(ctx, checked)
}

// EventByKey is a linearizable eventByKey.
func (s service) EventByKey(ctx context.Context, key oncelog.Key) (oncelog.Record, error) {
	return s.eventByKey(ctx, key, oncelog.Linearizable)
}

// publishWebhook stores an event even if a balance can't count it.
func (n *Node) publishWebhook(ctx context.Context, e oncelog.Event) (oncelog.Receipt, error) {
	receipts, err := n.service().PublishWebhook(ctx, []oncelog.Event{e})
	if err != nil {
		return oncelog.Receipt{}, err
	}
	return receipts[0], nil
}

func bytesOf(c byte, n int) []byte { return bytes.Repeat([]byte{c}, n) }

func someEvent(id string) oncelog.Event {
	return oncelog.Event{Topic: "order", EventID: id, Source: "test", Timestamp: time.Unix(1, 0), Payload: []byte(`{ "value": 100 }`)}
}

func TestOneNodeStoresAndReadsBack(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	receipts, err := n.service().PublishBatch(t.Context(), []oncelog.Event{someEvent("a"), someEvent("b"), someEvent("a")})
	require.NoError(t, err)
	require.Equal(t, []oncelog.Receipt{
		{Key: oncelog.Key{Topic: "order", EventID: "a"}, Status: oncelog.Stored, ID: 1},
		{Key: oncelog.Key{Topic: "order", EventID: "b"}, Status: oncelog.Stored, ID: 2},
		{Key: oncelog.Key{Topic: "order", EventID: "a"}, Status: oncelog.Duplicate, ID: 1},
	}, receipts)
	var payloads []string
	for r, err := range n.service().Events(t.Context(), oncelog.Query{}, oncelog.Linearizable) {
		require.NoError(t, err)
		payloads = append(payloads, string(r.Payload))
	}
	require.Equal(t, []string{`{"value":100}`, `{"value":100}`}, payloads)
	stats, err := n.service().Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, uint64(3), stats.Received)
	require.Equal(t, uint64(2), stats.Unique)
	require.Equal(t, uint64(1), stats.Duplicates)
	require.Equal(t, "alone", stats.Leader)
}

func TestOneNodeFindsAnEvent(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	for _, id := range []string{"removed", "kept"} {
		_, err := n.Publish(t.Context(), someEvent(id))
		require.NoError(t, err)
	}
	trims, err := n.group.Store.PlanTrims(t.Context(), 1, func(string) store.Keep { return store.Keep{Events: 1} })
	require.NoError(t, err)
	_, err = n.asCluster().Propose(t.Context(), raftfsm.NewTrim(trims[0]))
	require.NoError(t, err)
	for id, want := range map[uint64]error{0: oncelog.ErrNotFound, 1: oncelog.ErrTrimmed, 2: nil, 3: oncelog.ErrNotFound, oncelog.Newest: oncelog.ErrNotFound} {
		found, err := n.local().Event(t.Context(), id)
		require.ErrorIs(t, err, want)
		require.Equal(t, want == nil, found.ID == id && id > 0)
	}
	for id, want := range map[string]error{"": oncelog.ErrNotFound, "removed": oncelog.ErrTrimmed, "kept": nil, "other": oncelog.ErrNotFound} {
		found, err := n.service().EventByKey(t.Context(), oncelog.Key{Topic: "order", EventID: id})
		require.ErrorIs(t, err, want)
		require.Equal(t, want == nil, found.EventID == id && id != "")
	}
}

func TestOneNodeComesBackWithEverything(t *testing.T) {
	t.Parallel()
	c := testNode(t, "alone")
	n, err := New(c)
	require.NoError(t, err)
	_, err = n.Publish(t.Context(), someEvent("a"))
	require.NoError(t, err)
	before, err := n.service().Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	require.NoError(t, n.Close())
	require.NoError(t, n.Close(), "closing again is harmless")

	n = start(t, c)
	receipt, err := n.Publish(t.Context(), someEvent("a"))
	require.NoError(t, err)
	require.Equal(t, oncelog.Duplicate, receipt.Status)
	after, err := n.service().Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, before.Unique, after.Unique)
	require.Equal(t, before.Received+1, after.Received)
}

func TestThreeNodesTakeOneEventOnce(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t)
	var asking sync.WaitGroup
	got := make([]oncelog.Receipt, 30)
	for i := range got {
		asking.Go(func() {
			receipt, err := nodes[i%3].Publish(t.Context(), someEvent("same"))
			if err == nil {
				got[i] = receipt
			}
		})
	}
	asking.Wait()
	stored := 0
	for _, r := range got {
		require.Equal(t, uint64(1), r.ID)
		if r.Status == oncelog.Stored {
			stored++
		}
	}
	require.Equal(t, 1, stored)
	for _, n := range nodes {
		stats, err := n.service().Stats(t.Context(), oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, uint64(30), stats.Received, "node %s", n.config.Name)
		require.Equal(t, uint64(1), stats.Unique)
	}
}

func TestAReadOnAnyNodeSeesWhatWasAcknowledgedBefore(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t)
	for i := range 60 {
		_, err := nodes[i%3].Publish(t.Context(), someEvent(fmt.Sprint(i)))
		require.NoError(t, err)
		stats, err := nodes[(i+1)%3].service().Stats(t.Context(), oncelog.Linearizable)
		require.NoError(t, err)
		require.Equal(t, uint64(i+1), stats.Unique)
	}
}

func TestLeadershipIsHandedOver(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		for _, to := range []string{"n2", "n3", "n1"} {
			require.Equal(t, to, handOver(t, nodes[0].Node, to))
			_, err := nodes[1].Publish(t.Context(), someEvent(to))
			require.NoError(t, err)
		}
		_, err := nodes[0].service().TransferLeadership(t.Context(), "n9")
		require.ErrorIs(t, err, oncelog.ErrNotFound)
		awaitReady(t, nodes[2].Node) // wait until the last node also knows the new leader
		c := awaitStatus(t, nodes[2].Node, hasVoters(3))
		require.Len(t, c.Nodes, 3)
		require.Equal(t, "n1", c.Leader)
		for _, m := range c.Nodes {
			require.Equal(t, oncelog.Alive, m.Status)
			require.Equal(t, m.Name == "n1", m.Role == oncelog.Leader)
			require.NotZero(t, m.AppliedIndex)
		}
	})
}

// A leader that can't hand leadership to a dead node keeps accepting events, and hands leadership
// to a running node.
func TestLeadershipThatIsNotTaken(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		dead, alive := others[0], others[1]
		require.NoError(t, dead.Close())
		err := leader.cluster.TransferTo(t.Context(), dead.dir.Identity().NodeID)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		_, err = leader.commit(raftfsm.EncodeOpen(leader.dir.Identity().ClusterID))
		require.NoError(t, err, "Raft refuses nothing")
		require.Equal(t, alive.c.Name, handOver(t, leader.Node, ""))
	})
}

func TestANameThatIsTakenStopsTheNewcomer(t *testing.T) {
	t.Parallel()
	first := start(t, testNode(t, "n1"))
	awaitReady(t, first)
	_, err := New(testNode(t, "n1", first.GossipAddr()))
	require.ErrorIs(t, err, ErrNameTaken)
	require.ErrorContains(t, err, first.ID())
}

func TestACloneOfARunningNodeIsRefused(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		original := nodes[1]
		awaitRecorded(t, original.Node)
		clone := testNode(t, "n2", nodes[0].GossipAddr())
		copyWhileOpen(t, clone.DataDir, original.c.DataDir)
		clone.BootstrapExpect = 3
		_, err := New(clone)
		require.ErrorIs(t, err, ErrCloned)
		require.ErrorContains(t, err, original.ID())
		_, err = original.Publish(t.Context(), someEvent("a"))
		require.NoError(t, err, "the original goes on")
	})
}

func TestADirectoryThatHasLostAPartIsRefused(t *testing.T) {
	t.Parallel()
	for _, part := range []string{"raft.db", "store"} {
		t.Run(part, func(t *testing.T) {
			t.Parallel()
			c := testNode(t, "alone")
			n, err := New(c)
			require.NoError(t, err)
			awaitReady(t, n)
			require.NoError(t, n.Close())
			require.NoError(t, os.RemoveAll(filepath.Join(c.DataDir, part)))
			_, err = New(c)
			require.ErrorIs(t, err, oncelog.ErrCorrupt)
			require.ErrorContains(t, err, filepath.Join(c.DataDir, part))
			_, err = os.Stat(filepath.Join(c.DataDir, part))
			require.ErrorIs(t, err, os.ErrNotExist, "nothing was made in its place")
		})
	}
}

// If a node accepted an empty log, it could vote for a leader without the entries that this node
// has acknowledged.
func TestALogThatIsNotTheNodesOwnIsRefused(t *testing.T) {
	t.Parallel()
	c, other := testNode(t, "alone"), testNode(t, "other")
	for _, c := range []Config{c, other} {
		n, err := New(c)
		require.NoError(t, err)
		_, err = n.publish(t.Context(), []oncelog.Event{someEvent("a")})
		require.NoError(t, err)
		require.NoError(t, n.Close())
	}
	log := filepath.Join(c.DataDir, "raft.db")
	theirs, err := os.ReadFile(filepath.Join(other.DataDir, "raft.db"))
	require.NoError(t, err)
	for _, content := range [][]byte{nil, theirs} {
		require.NoError(t, os.WriteFile(log, content, 0o600))
		_, err := New(c)
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
		require.ErrorContains(t, err, log)
		_, err = Verify(t.Context(), c.DataDir, nil)
		require.ErrorIs(t, err, oncelog.ErrCorrupt)
	}
}

func TestANodeRestartsAtOtherAddresses(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t)
	c := nodes[2].c
	addr := testenv.OwnAddr()
	c.HTTPAddr, c.RaftAddr, c.GossipAddr = addr, addr, addr
	require.NoError(t, nodes[2].Close())
	c.Join = []string{nodes[0].GossipAddr(), nodes[1].GossipAddr()}
	moved := start(t, c) // port 0: free ones
	require.NotEqual(t, nodes[2].raftAddr(), moved.raftAddr())
	awaitReady(t, moved)
	_, err := moved.Publish(t.Context(), someEvent("a"))
	require.NoError(t, err)
}

func TestANewNodeJoinsAClusterAndGetsAVote(t *testing.T) {
	t.Parallel()
	first := start(t, testNode(t, "n1"))
	awaitReady(t, first)
	_, err := first.Publish(t.Context(), someEvent("a"))
	require.NoError(t, err)
	second := start(t, testNode(t, "n2", first.GossipAddr()))
	awaitReady(t, second)
	testenv.Eventually(t, func() bool {
		c, err := second.service().Cluster(t.Context())
		require.NoError(t, err)
		return len(c.Nodes) == 2 && c.Nodes[1].Role == oncelog.Follower
	}, time.Minute, 50*time.Millisecond)
	receipt, err := second.Publish(t.Context(), someEvent("a"))
	require.NoError(t, err)
	require.Equal(t, oncelog.Duplicate, receipt.Status)
}

func TestWithoutAQuorumTheOutcomeIsTold(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := testNode(t, "n1")
		c.BootstrapExpect = 3
		n := start(t, c)
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		_, err := n.Publish(ctx, someEvent("a"))
		require.ErrorIs(t, err, oncelog.ErrNotApplied)
		_, err = n.service().Stats(ctx, oncelog.Linearizable)
		require.ErrorIs(t, err, oncelog.ErrUnavailable)
		stats, err := n.service().Stats(ctx, oncelog.Stale)
		require.NoError(t, err)
		require.Zero(t, stats.Received)
		require.ErrorContains(t, n.Ready(t.Context()), "not in a cluster yet")
	})
}

// heldLeader responds once the channel is closed.
type heldLeader chan struct{}

func (l heldLeader) Submit(_ context.Context, command []byte) ([]store.Outcome, error) {
	<-l
	c, err := raftfsm.Decode(command)
	if err != nil {
		return nil, err
	}
	return make([]store.Outcome, c.Batches[0].Events), nil
}

// While an event waits for a quorum, memory contains it only once, and not also as part of its
// request.
func TestPublishLetsGoOfARequestWhileItWaits(t *testing.T) {
	t.Parallel()
	n := publisherOnly(t)
	synctest.Test(t, func(t *testing.T) {
		hold, never := make(chan struct{}), make(chan struct{})
		n.proposer = ingest.NewProposer(raftfsm.SessionID{Run: 1}, heldLeader(hold).Submit, func() <-chan struct{} { return never }, 1<<30)
		n.publications.Term = func() uint64 { return 1 }
		go n.proposer.Run()
		es := []oncelog.Event{someEvent("a"), someEvent("b")}
		published := make(chan []oncelog.Receipt, 1)
		go func() {
			receipts, err := n.publish(t.Context(), es)
			assert.NoError(t, err)
			published <- receipts
		}()
		synctest.Wait()
		require.Equal(t, make([]oncelog.Event, 2), es)
		close(hold)
		receipts := <-published
		require.Equal(t, "order", receipts[0].Topic)
		require.Equal(t, []string{"a", "b"}, []string{receipts[0].EventID, receipts[1].EventID})
		n.proposer.Close()
		synctest.Wait()
	})
}

func TestPublishRefusesWhatIsNoEvent(t *testing.T) {
	t.Parallel()
	n := start(t, testNode(t, "alone"))
	awaitReady(t, n)
	bad := someEvent("a")
	bad.Topic = ""
	_, err := n.local().PublishBatch(t.Context(), []oncelog.Event{someEvent("fine"), bad})
	require.ErrorIs(t, err, oncelog.ErrInvalid)
	_, err = n.local().PublishBatch(t.Context(), nil)
	require.ErrorIs(t, err, oncelog.ErrInvalid)
	for _, payload := range []string{``, `[]`, `{"a":1,"a":2}`, `{"a":"\ud800"}`, `{} {}`} {
		bad := someEvent("a")
		bad.Payload = []byte(payload)
		_, err = n.Publish(t.Context(), bad)
		require.Error(t, err, payload)
	}
	bad = someEvent("a")
	bad.Payload = nil
	_, err = n.Publish(t.Context(), bad)
	require.EqualError(t, err, "not an event: /payload is required")
	stats, err := n.service().Stats(t.Context(), oncelog.Linearizable)
	require.NoError(t, err)
	require.Zero(t, stats.Received, "nothing was stored, nothing was counted")
}

func TestAShorterHeartbeatShortensTheProfilesLease(t *testing.T) {
	t.Parallel()
	timing, err := RaftDefault.Timing()
	require.NoError(t, err)
	timing.Heartbeat = 400 * time.Millisecond
	require.NoError(t, CheckConfig(Config{DataDir: t.TempDir(), Timing: timing}))
}

// ID returns the node's UUID.
func (n *Node) ID() string { return n.dir.Identity().NodeID.String() }

// local returns a client within the process, which is closed when the node stops.
func (n *Node) local() *client.Client {
	log, err := n.Client()
	if err != nil {
		panic(err)
	}
	context.AfterFunc(n.running, log.Close)
	return log
}
