package node

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/simnet"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/internal/testkit/testlog"
	"github.com/oncelog/oncelog/node/place"
)

func withThreeVotes(c *Config) { c.MaxVoters = 3 }

func withoutVote(c *Config) { c.NonVoting = true }

// startExtra adds a node to a cluster, and waits until the founders see it in a role.
func startExtra(t *testing.T, founders []*restartable, name, role string, change func(*Config)) *restartable {
	t.Helper()
	c := testNode(t, name, founders[0].c.GossipAddr)
	change(&c)
	n, err := New(c)
	require.NoError(t, err)
	c.HTTPAddr, c.RaftAddr, c.GossipAddr = n.Addr(), n.raftAddr(), n.GossipAddr()
	extra := &restartable{Node: n, t: t, c: c}
	t.Cleanup(func() { require.NoError(t, extra.Close()) })
	awaitReady(t, n)
	for _, founder := range founders {
		awaitStatus(t, founder.Node, func(view oncelog.Cluster) bool {
			return slices.ContainsFunc(view.Nodes, func(m oncelog.Member) bool { return m.Name == name && m.Level && m.RoleText() == role })
		})
	}
	return extra
}

// cutOff blocks the links between a node and some others, and returns a function that ends that.
func cutOff(t *testing.T, n *restartable, others []*restartable) (heal func()) {
	t.Helper()
	stored, _ := networks.Load(t)
	network := stored.(*simnet.Network)
	for _, other := range others {
		network.Block(n.c.Name, other.c.Name)
		network.Block(other.c.Name, n.c.Name)
	}
	return network.Heal
}

func TestOnlyErasuresWaitForASilentStandBy(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		voters := startCluster(t, withThreeVotes)
		standBy := startExtra(t, voters, "n4", "stand-by", withThreeVotes)
		leader, _ := leaderOf(t, voters)
		publishNew(t, leader.Node, "first")
		require.NoError(t, standBy.Crash())

		view := awaitStatus(t, leader.Node, advises("n4 doesn't respond, but has no vote"))
		require.Equal(t, oncelog.Good, view.Health.Tone)
		testenv.Eventually(t, func() bool { return metric(t, leader.Node, "oncelog_cluster_absent_members", "") == 1 }, time.Minute, time.Second)
		require.Zero(t, metric(t, leader.Node, "oncelog_cluster_node_up", "n4"), "gossip still sees it, but it has no series")

		_, id := publishPassword(t, leader.Node)
		began := time.Now()
		require.Equal(t, []string{"n4"}, leader.asCluster().AwaitMembers(t.Context()))
		require.Less(t, time.Since(began), 2*time.Second)

		erasePosition(t, leader.Node, id)
		erasures, err := leader.service().Erasures(t.Context())
		require.NoError(t, err)
		require.Contains(t, erasures.Pending, "n4")
		require.Equal(t, []string{"n4"}, erasures.Absent)

		standBy.restart()
		awaitPending(t, leader.Node)
		erasures, err = leader.service().Erasures(t.Context())
		require.NoError(t, err)
		require.Empty(t, erasures.Absent)
	})
}

// The voters would otherwise keep the erased event for an hour, for a node that will probably never return.
func TestTheRaftLogOnlyWaitsTenMinutesForAStandBy(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		voters := startCluster(t, withThreeVotes)
		standBy := startExtra(t, voters, "n4", "stand-by", withThreeVotes)
		require.NoError(t, standBy.Crash())
		_, id := publishPassword(t, voters[0].Node)
		erasePosition(t, voters[0].Node, id)
		time.Sleep(9 * time.Minute)
		awaitPending(t, voters[0].Node, "n1", "n2", "n3", "n4")
		time.Sleep(time.Minute)
		awaitPending(t, voters[0].Node, "n4")
		for _, n := range voters {
			require.False(t, hasPassword(t, n.c.DataDir))
		}

		standBy.restart()
		awaitPending(t, voters[0].Node)
		require.Positive(t, standBy.group.FSM.Restored())
	})
}

func TestMembersWithoutVotesNameTheVotersThatTheyNeedAndRecoverWithoutThem(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		voters := startCluster(t, withThreeVotes)
		var output testlog.Buffer
		survivors := []*restartable{
			startExtra(t, voters, "far", "non-voting", withoutVote),
			startExtra(t, voters, "n4", "stand-by", func(c *Config) { c.MaxVoters, c.Logger = 3, slog.New(slog.NewTextHandler(&output, nil)) }),
		}
		publishNew(t, voters[0].Node, "kept")
		awaitSameState(t, slices.Concat(voters, survivors))
		for _, n := range voters {
			require.NoError(t, n.Crash())
		}
		const needed = "n1, n2 and n3 don't respond. If they have stopped, start them: 2 more voters will do."
		awaitStatus(t, survivors[0].Node, advises(needed))
		testenv.Eventually(t, func() bool { return strings.Contains(output.String(), needed) }, time.Minute, time.Second)

		for _, n := range survivors {
			require.NoError(t, n.Close())
			n.c.NonVoting = false
			writePeers(t, n.c.DataDir, peersFile(survivors...))
		}
		for _, n := range survivors {
			n.restart()
		}
		awaitReady(t, survivors[0].Node, survivors[1].Node)
		receipt, err := survivors[0].Publish(t.Context(), someEvent("kept"))
		require.NoError(t, err)
		require.Equal(t, oncelog.Duplicate, receipt.Status)
	})
}

func TestAFarCopyServesStaleReadsWithoutTheLeader(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		voters := startCluster(t)
		far := startExtra(t, voters, "far", "non-voting", withoutVote)
		publishNew(t, voters[0].Node, "a", "b")
		awaitSameState(t, append(slices.Clone(voters), far))
		heal := cutOff(t, far, voters)
		publishNew(t, voters[0].Node, "c")
		erasePosition(t, voters[0].Node, 1)
		require.NoError(t, far.Close())
		far.restart()
		time.Sleep(20 * time.Second)

		log, err := far.Client()
		require.NoError(t, err)
		defer log.Close()
		began := time.Now()
		view := client.NewStaleView(log, oncelog.Query{}, addKey)
		requireShows(t, view, "a", "b")
		totals, err := log.Stats(t.Context(), oncelog.Stale)
		require.NoError(t, err)
		require.EqualValues(t, 2, totals.Unique)
		require.Less(t, time.Since(began), 100*time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		require.Error(t, client.NewView(log, oncelog.Query{}, addKey).Read(ctx, nil))

		heal()
		awaitSameState(t, append(slices.Clone(voters), far))
		requireShows(t, view, "b", "c")
	})
}

// switchingClient returns a client whose requests go to the node that next returns.
func switchingClient(t *testing.T, first *Node, next func() *Node) *client.Client {
	t.Helper()
	log, err := client.New([]string{"http://" + first.Addr()}, client.WithTransport(func(*http.Transport) http.RoundTripper {
		return roundTripFunc(func(r *http.Request) (*http.Response, error) {
			n, r := next(), r.Clone(r.Context())
			r.URL.Host, r.Host = n.Addr(), n.Addr()
			return httpClientOf(n).Transport.RoundTrip(r)
		})
	}))
	require.NoError(t, err)
	t.Cleanup(log.Close)
	return log
}

// A load balancer can send a stale view's requests to a node that is behind it.
func TestAStaleViewAppliesNoEventTwice(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		voters := startCluster(t)
		leader, followers := leaderOf(t, voters)
		publishNew(t, leader.Node, "a")
		awaitSameState(t, voters)
		defer cutOff(t, followers[0], []*restartable{leader, followers[1]})()
		publishNew(t, leader.Node, "b")
		var asked *Node
		view := client.NewStaleView(switchingClient(t, leader.Node, func() *Node { return asked }), oncelog.Query{}, addKey)
		for _, asked = range []*Node{leader.Node, followers[0].Node, leader.Node} {
			requireShows(t, view, "a", "b")
		}
	})
}

func TestAStaleViewDropsAnErasedEventFromANodeThatWasBehind(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		voters := startCluster(t)
		leader, followers := leaderOf(t, voters)
		publishFiller(t, leader.Node, "filler")
		erased, id := publishPassword(t, leader.Node)
		awaitSameState(t, voters)
		defer cutOff(t, followers[0], []*restartable{leader, followers[1]})()
		erasePosition(t, leader.Node, id)
		requests := 0
		log := switchingClient(t, leader.Node, func() *Node {
			if requests++; requests == 2 {
				return followers[0].Node
			}
			return leader.Node
		})
		view := client.NewStaleView(log, oncelog.Query{Topics: []string{erased.Topic}}, addKey)
		requireShows(t, view, erased.EventID)
		requireShows(t, view)
	})
}

func TestClientsWriteToOtherNodesThanAFarCopy(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		voters := startCluster(t)
		far := startExtra(t, voters, "far", "non-voting", withoutVote)
		_, followers := leaderOf(t, voters)
		var atFarCopy atomic.Int64
		urls := []string{"http://" + far.Addr(), "http://" + followers[0].Addr()}
		log, err := client.New(urls, client.WithTransport(func(*http.Transport) http.RoundTripper {
			return roundTripFunc(func(r *http.Request) (*http.Response, error) {
				if r.URL.Host == far.Addr() {
					atFarCopy.Add(1)
				}
				return httpClientOf(followers[0].Node).Transport.RoundTrip(r)
			})
		}))
		require.NoError(t, err)
		defer log.Close()
		for i := range 10 {
			_, err := log.Publish(t.Context(), someEvent(fmt.Sprint(i)))
			require.NoError(t, err)
		}
		require.EqualValues(t, 1, atFarCopy.Load(), "its first response tells the client")
	})
}

func TestAFarCopyNeedsNoBackupsAndCannotFinishThem(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := aloneWith(t, place.Directory(t.TempDir()))
		n := startAlone(t, c)
		c.GossipAddr = n.GossipAddr()
		far := startExtra(t, []*restartable{{Node: n, c: c}}, "far", "non-voting", withoutVote)
		status := awaitBackup(t, n, func(b *oncelog.BackupStatus) bool { return b.CopiedEntry > 0 })
		require.Empty(t, status.Warning)
		require.True(t, n.isOnlyVoter())
		require.False(t, far.isOnlyVoter() || far.mayLead())
	})
}

func TestASlowLeaderHandsOverNextToAStandBy(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		voters := startCluster(t, withThreeVotes, withHandovers)
		standBy := startExtra(t, voters, "n4", "stand-by", withThreeVotes)
		slow, _ := leaderOf(t, voters)
		trickle(t, standBy.Node, 100*time.Millisecond)
		slow.faults.delay.Store(int64(slowWrite))
		defer slow.faults.delay.Store(0)
		view := awaitStatus(t, standBy.Node, func(c oncelog.Cluster) bool {
			return c.Leader != "" && c.Leader != slow.c.Name && advises("The disk of "+slow.c.Name+" is slow")(c)
		})
		require.Empty(t, view.BrokenLinks)
		require.True(t, view.Nodes[3].StandBy)
		require.False(t, saysSlow(t, standBy.Node))
	})
}
