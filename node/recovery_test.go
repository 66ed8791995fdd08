package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/metrics"
	"github.com/oncelog/oncelog/node/raftlog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// peersFile returns the peers.json that an operator would write for nodes.
func peersFile(nodes ...*restartable) string {
	text := "["
	for i, n := range nodes {
		if i > 0 {
			text += ","
		}
		text += fmt.Sprintf(`{"id": %q, "address": %q}`, n.ID(), n.c.RaftAddr)
	}
	return text + "]"
}

func writePeers(t *testing.T, dir, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "peers.json"), []byte(text), 0o600))
}

// Two of three data directories are lost. The last node recovers alone and has every event that it
// acknowledged. Two new nodes join it and get votes.
func TestTheLastOfThreeRecoversAlone(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		_, err := nodes[0].publish(t.Context(), bulky(0, 300))
		require.NoError(t, err)
		before := awaitSameState(t, nodes)
		last, gone := nodes[1], []*restartable{nodes[0], nodes[2]}
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
		for _, n := range gone {
			require.NoError(t, os.RemoveAll(n.c.DataDir))
		}
		writePeers(t, last.c.DataDir, peersFile(last))
		last.restart()
		awaitReady(t, last.Node)
		require.NoFileExists(t, filepath.Join(last.c.DataDir, "peers.json"))
		require.FileExists(t, filepath.Join(last.c.DataDir, "peers.info"))
		require.Equal(t, before.Counters, last.group.Store.State().Counters)
		awaitStatus(t, last.Node, hasVoters(1))

		for _, n := range gone {
			n.restart()
		}
		awaitReady(t, nodes[0].Node, nodes[1].Node, nodes[2].Node)
		for _, n := range nodes {
			awaitStatus(t, n.Node, hasVoters(3))
		}
		receipts, err := gone[0].publish(t.Context(), bulky(0, 400))
		require.NoError(t, err)
		for i, r := range receipts {
			require.Equal(t, uint64(i+1), r.ID, "what was acknowledged has its id")
			require.Equal(t, i < 300, r.Status == oncelog.Duplicate)
		}
		requireCounters(t, nodes, store.Counters{Received: 700, Unique: 400, Duplicates: 300})

		// The node restarts. It doesn't apply the file again, and its log is valid.
		require.NoError(t, last.Close())
		_, err = Verify(t.Context(), last.c.DataDir, nil)
		require.NoError(t, err)
		last.restart()
		awaitReady(t, last.Node)
		require.Len(t, last.group.GetConfiguration().Configuration().Servers, 3)
	})
}

// Two nodes survive, and one of them is behind. Both get the same file. Events that only the other
// node has are kept, even after attempts with other lists.
func TestTwoSurvivorsRecoverTogether(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		behind, gone := others[0], others[1]
		_, err := leader.publish(t.Context(), bulky(0, 50))
		require.NoError(t, err)
		require.NoError(t, behind.Close())
		_, err = leader.publish(t.Context(), bulky(50, 90))
		require.NoError(t, err)
		require.NoError(t, gone.Close())
		require.NoError(t, leader.Close())
		require.NoError(t, os.RemoveAll(gone.c.DataDir))

		both := []*restartable{behind, leader}
		for _, list := range [][]*restartable{both, nodes} {
			writePeers(t, behind.c.DataDir, peersFile(list...))
			behind.restart()
			require.NoError(t, behind.Close())
		}
		for _, n := range both {
			writePeers(t, n.c.DataDir, peersFile(both...))
			n.restart()
		}
		awaitReady(t, behind.Node, leader.Node)
		awaitStatus(t, behind.Node, hasVoters(2))
		receipts, err := behind.publish(t.Context(), bulky(0, 90))
		require.NoError(t, err)
		for i, r := range receipts {
			require.Equal(t, oncelog.Receipt{Key: r.Key, Status: oncelog.Duplicate, ID: uint64(i + 1)}, r)
		}
		requireCounters(t, both, store.Counters{Received: 180, Unique: 90, Duplicates: 90})
	})
}

// Two nodes that were excluded by a recovery return with their old directories. They are a majority
// of the old voters, but no longer members. They detect this before Raft starts if they can reach
// the other nodes at that time, and soon afterwards otherwise.
func TestNodesThatWereGivenUpStayOut(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		awaitSameState(t, nodes)
		for _, n := range nodes {
			require.Eventually(t, func() bool { return n.dir.Identity().MemberAt > 0 }, time.Minute, 10*time.Millisecond)
		}
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
		last, meets, lonely := nodes[2], nodes[0], nodes[1]
		writePeers(t, last.c.DataDir, peersFile(last))
		last.restart()
		awaitReady(t, last.Node)

		id, err := datadir.Open(meets.c.DataDir, meets.c.Name)
		require.NoError(t, err)
		stores, err := openStores(meets.c.withDefaults(), id.Identity(), metrics.New(), raftlog.Options{Fail: func(err error) { t.Error(err) }}, nil)
		require.NoError(t, err)
		asks := &membership.Cluster{Dir: id, Group: stores, Gossip: last.gossip, Guard: &membership.Guard{Dir: id, Group: stores, Dialer: last.guard.Dialer}}
		require.Eventually(t, func() bool { return errors.Is(asks.CheckMember(t.Context(), meets.c.DataDir), ErrLeft) },
			time.Minute, 10*time.Millisecond, "whoever can be asked says so")
		require.NoError(t, errors.Join(stores.CloseStores(), id.Close()))
		require.NoError(t, last.Close())
		lonely.c.Join, lonely.c.BootstrapExpect = nil, 1
		last.c.Join = []string{lonely.c.GossipAddr}
		lonely.restart() // no other node is running yet
		last.restart()
		awaitEnd(t, lonely)
		awaitReady(t, last.Node)
		for _, n := range []*restartable{meets, lonely} {
			_, err := New(n.c)
			require.ErrorIs(t, err, ErrLeft)
			require.ErrorContains(t, err, n.c.DataDir)
		}
		require.Equal(t, 1, awaitStatus(t, last.Node, hasVoters(1)).Voters)
	})
}

// A recovery needs two nodes, but only one has its file so far. It has no leader, but can already
// tell which nodes survive and which are excluded.
func TestARecoveryThatWaitsForASurvivorTellsTheOthersApart(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		awaitSameState(t, nodes)
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
		first, second, givenUp := nodes[0], nodes[1], nodes[2]
		peers := peersFile(first, second)
		writePeers(t, first.c.DataDir, peers)
		first.restart()
		require.ErrorIs(t, errorOf(New(givenUp.c)), ErrLeft)
		require.ErrorIs(t, errorOf(New(second.c)), ErrRecovery)
		writePeers(t, second.c.DataDir, peers)
		second.restart()
		awaitReady(t, first.Node, second.Node)
	})
}

// Two of three nodes are lost, the third one continues alone, and then the two come back. They are
// a majority of the old voters, but must neither accept events nor change the survivor's log.
func TestNodesThatAreBackAfterARecoveryStop(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, replaced := range map[string]bool{"at once": false, "after two new nodes have joined": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBubble(t, func(t *testing.T) {
				nodes := startCluster(t)
				awaitSameState(t, nodes)
				last, lost := nodes[0], nodes[1:]
				require.NoError(t, last.Close())
				require.NoError(t, lost[0].service().SetRetention(t.Context(), oncelog.RetentionRule{MaxEvents: 1000}))
				for _, n := range lost {
					require.NoError(t, n.Close())
				}
				writePeers(t, last.c.DataDir, peersFile(last))
				last.restart()
				awaitReady(t, last.Node)
				cluster := []*Node{last.Node}
				if replaced {
					for _, name := range []string{"n4", "n5"} {
						c := testNode(t, name, last.GossipAddr())
						c.BootstrapExpect = 3
						cluster = append(cluster, start(t, c))
					}
					awaitReady(t, cluster...)
					awaitStatus(t, last.Node, hasVoters(3))
				}
				_, err := last.publish(t.Context(), bulky(0, 10))
				require.NoError(t, err)
				for _, n := range lost {
					_, err := New(n.c)
					require.ErrorIs(t, err, ErrLeft)
					require.ErrorContains(t, err, "given up by a recovery")
				}
				for _, n := range cluster {
					stats, err := n.service().Stats(t.Context(), oncelog.Linearizable)
					require.NoError(t, err)
					require.EqualValues(t, 10, stats.Unique)
					awaitLostChanges(t, n, "set the default retention rule to 1000 events") // the survivor missed it
				}
			})
		})
	}
}

// After a crash, the store may not have applied any of the log yet. The node still knows which
// nodes to ask whether the cluster has continued without it.
func TestANodeKnowsItsMembersFromTheLog(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := testNode(t, "n1")
		g, err := openStores(c.withDefaults(), datadir.Identity{NodeID: uuid.New()}, metrics.New(), raftlog.Options{Fail: func(err error) { t.Error(err) }}, nil)
		require.NoError(t, err)
		defer func() { require.NoError(t, g.CloseStores()) }()
		members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "h:1"}, {ID: "b", Address: "h:2"}}}
		require.NoError(t, g.Log.StoreLogs([]*raft.Log{
			{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)},
			{Index: 2, Term: 1, Type: raft.LogNoop},
		}))
		require.NoError(t, g.LoadMembers())
		require.Equal(t, members, g.Members())
		require.Empty(t, g.FSM.Configuration().Servers)
	})
}

func TestARecoveryFileThatCanNotBeFollowedChangesNothing(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := testNode(t, "alone")
		n, err := New(c)
		require.NoError(t, err)
		awaitReady(t, n)
		own := n.ID()
		require.NoError(t, n.Close())
		before, err := Verify(t.Context(), c.DataDir, nil)
		require.NoError(t, err)
		for name, test := range map[string]struct{ text, want string }{
			"no JSON":            {`[{"id"`, "line 1: unexpected end"},
			"nobody":             {`[]`, "at least one voter"},
			"one of old":         {`["127.0.0.1:7000"]`, "cannot unmarshal"},
			"somebody else":      {fmt.Sprintf(`[{"id": %q, "address": "h:1"}]`, uuid.NewString()), "isn't a member that this node knows"},
			"not this node":      {fmt.Sprintf(`[{"id": %q, "address": "h:1", "non_voter": true}]`, own), "at least one voter"},
			"no address":         {fmt.Sprintf(`[{"id": %q}]`, own), "empty address"},
			"an address no port": {fmt.Sprintf(`[{"id": %q, "address": "h"}]`, own), "missing port"},
			"one node twice":     {fmt.Sprintf(`[{"id": %q, "address": "h:1"}, {"id": %q, "address": "h:2"}]`, own, own), "duplicate ID"},
		} {
			writePeers(t, c.DataDir, test.text)
			_, err := New(c)
			require.ErrorIs(t, err, ErrRecovery, name)
			require.ErrorContains(t, err, test.want, name)
			require.ErrorContains(t, err, filepath.Join(c.DataDir, "peers.json"), name)
			require.FileExists(t, filepath.Join(c.DataDir, "peers.json"), name)
		}
		after, err := Verify(t.Context(), c.DataDir, nil)
		require.NoError(t, err)
		require.Equal(t, before, after)
	})
}

// The lost nodes may have granted claims that the survivor doesn't know. So the survivor's first
// claim must have a number that none of them has used.
func TestTheFirstClaimAfterARecovery(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := testNode(t, "alone")
		n, err := New(c)
		require.NoError(t, err)
		awaitReady(t, n)
		_, err = n.service().PublishBatch(t.Context(), keyed(0, 10))
		require.NoError(t, err)
		_, _, err = n.consumers.PutConsumer(t.Context(), "c", oncelog.ConsumerSettings{})
		require.NoError(t, err)
		claim := func() wire.Claimed {
			got, err := n.consumers.Claim(t.Context(), "c", wire.ClaimRequest{Member: "m"})
			require.NoError(t, err)
			require.Equal(t, n.group.FSM.Cluster().String(), got.Log)
			return got
		}
		before := claim()
		require.Equal(t, uint64(1), before.Claim)
		require.Zero(t, before.Last)
		peers := fmt.Sprintf(`[{"id": %q, "address": %q}]`, n.ID(), n.raftAddr())
		require.NoError(t, n.Close())

		writePeers(t, c.DataDir, peers)
		n = start(t, c)
		first := claim()
		require.Greater(t, first.Claim, uint64(1<<32))
		require.Equal(t, first.Claim+1, claim().Claim)
		require.NotEqual(t, before.Log, first.Log)
		require.Equal(t, uint64(10), first.Last, "the logs share these events")
	})
}

// If the node crashes after it has written the new configuration, peers.json is still there.
// Applying it again changes nothing.
func TestARecoveryThatWasCutShortGoesOn(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := testNode(t, "alone")
		n, err := New(c)
		require.NoError(t, err)
		awaitReady(t, n)
		text := fmt.Sprintf(`[{"id": %q, "address": %q}]`, n.ID(), n.raftAddr())
		require.NoError(t, n.Close())

		id, err := datadir.Open(c.DataDir, c.Name)
		require.NoError(t, err)
		g, err := openStores(c.withDefaults(), id.Identity(), metrics.New(), raftlog.Options{Fail: func(error) {}}, nil)
		require.NoError(t, err)
		last, err := g.Log.LastIndex()
		require.NoError(t, err)
		for range 2 {
			writePeers(t, c.DataDir, text)
			require.NoError(t, membership.Recover(g, c.DataDir, id))
			end, err := g.Log.LastIndex()
			require.NoError(t, err)
			require.Equal(t, last+1, end)
		}
		require.NoError(t, errors.Join(g.CloseStores(), id.Close()))
		require.Len(t, id.Identity().Recovered, 1)
		n = start(t, c)
		awaitReady(t, n)
		require.Greater(t, n.group.CurrentTerm(), uint64(1<<32))
	})
}
