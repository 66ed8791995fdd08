package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/sleep"
	"github.com/oncelog/oncelog/internal/testkit/simnet"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// fleet is a cluster on virtual time whose replicas come and go.
type fleet struct {
	t       *testing.T
	network *simnet.Network
	// change is applied to the configuration of each node.
	change func(*Config)
	// all has every node that was ever started, the oldest first.
	all []*restartable
	// acknowledged counts the events that were published.
	acknowledged int
}

func fiveVoters(c *Config) { c.MaxVoters = 5 }

func fixedVoters(*Config) {}

// inFleet runs a test with a number of ready replicas, at least three.
func inFleet(t *testing.T, replicas int, change func(*Config), test func(*testing.T, *fleet)) {
	t.Helper()
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		network, _ := networks.Load(t)
		f := &fleet{t: t, network: network.(*simnet.Network), change: change}
		f.all = startCluster(t, change)
		f.grow(replicas - len(f.all))
		time.Sleep(3 * time.Second) // the stand-bys become eligible
		test(t, f)
	})
}

// running returns the nodes that aren't stopping, the oldest first.
func (f *fleet) running() []*restartable {
	return slices.DeleteFunc(slices.Clone(f.all), func(n *restartable) bool { return n.running.Err() != nil })
}

// start starts a replica with a new name and an empty disk.
func (f *fleet) start(changes ...func(*Config)) *restartable {
	f.t.Helper()
	c := testNode(f.t, fmt.Sprint("n", len(f.all)+1), f.gossipAddrs()...)
	for _, change := range append([]func(*Config){f.change}, changes...) {
		change(&c)
	}
	n, err := New(c)
	require.NoError(f.t, err)
	c.HTTPAddr, c.RaftAddr, c.GossipAddr = n.Addr(), n.raftAddr(), n.GossipAddr()
	r := &restartable{Node: n, t: f.t, c: c}
	f.all = append(f.all, r)
	f.t.Cleanup(func() { assert.Equal(f.t, r.failed, r.Crash() != nil, "%s has failed", c.Name) })
	return r
}

func (f *fleet) gossipAddrs() (addrs []string) {
	for _, n := range f.running() {
		addrs = append(addrs, n.GossipAddr())
	}
	return addrs
}

// grow starts several replicas, and waits until they are ready.
func (f *fleet) grow(count int, changes ...func(*Config)) (added []*restartable) {
	f.t.Helper()
	for range count {
		added = append(added, f.start(changes...))
	}
	for _, n := range added {
		awaitReady(f.t, n.Node)
	}
	return added
}

// stop stops replicas at the same time, as SIGTERM does.
func (f *fleet) stop(nodes ...*restartable) {
	var stopping sync.WaitGroup
	for _, n := range nodes {
		stopping.Go(func() { assert.NoError(f.t, n.Close()) })
	}
	stopping.Wait()
}

func (f *fleet) crash(nodes ...*restartable) {
	f.t.Helper()
	for _, n := range nodes {
		require.NoError(f.t, n.Crash())
	}
}

// isolate drops everything between a node and the others, until the network heals.
func (f *fleet) isolate(n *restartable) {
	for _, other := range f.all {
		f.network.Block(n.c.Name, other.c.Name)
		f.network.Block(other.c.Name, n.c.Name)
	}
}

func (f *fleet) leader() *restartable {
	f.t.Helper()
	var leader *restartable
	testenv.Eventually(f.t, func() bool {
		for _, n := range f.running() {
			if _, err := n.group.Leads(); err == nil {
				leader = n
			}
		}
		return leader != nil
	}, 20*time.Second, 10*time.Millisecond, "there is a leader")
	return leader
}

// roles returns the nodes that vote according to the leader, and all others, including those that were removed.
func (f *fleet) roles() (voters, others []*restartable) {
	f.t.Helper()
	ids := f.leader().group.Voters()
	for _, n := range f.all {
		if slices.Contains(ids, n.group.Self) {
			voters = append(voters, n)
		} else {
			others = append(others, n)
		}
	}
	return voters, others
}

func (f *fleet) voterNames() []string {
	f.t.Helper()
	voters, _ := f.roles()
	return namesOfNodes(voters)
}

func namesOfNodes(nodes []*restartable) (names []string) {
	for _, n := range nodes {
		names = append(names, n.c.Name)
	}
	return names
}

func without(nodes []*restartable, left ...*restartable) []*restartable {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *restartable) bool { return slices.Contains(left, n) })
}

// awaitMembers waits until the leader has a number of members.
func (f *fleet) awaitMembers(want int) {
	f.t.Helper()
	testenv.Eventually(f.t, func() bool { return len(f.leader().cluster.Members()) == want },
		time.Minute, 100*time.Millisecond, "the cluster has ", want, " members")
	time.Sleep(time.Second) // the followers apply the last change
}

// publish stores a new event at a node, and returns how long that took.
func (f *fleet) publish(n *restartable) time.Duration {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	begun := time.Now()
	_, err := n.publish(ctx, []oncelog.Event{someEvent(fmt.Sprint("e", f.acknowledged))})
	if assert.NoError(f.t, err, "%s accepts an event", n.c.Name) {
		f.acknowledged++
	}
	return time.Since(begun)
}

// longestPause publishes at a node during some work, and returns the longest wait for a receipt.
func (f *fleet) longestPause(n *restartable, work func()) (longest time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	var load sync.WaitGroup
	load.Go(func() {
		for sleep.For(ctx, 50*time.Millisecond) {
			longest = max(longest, f.publish(n))
		}
	})
	defer load.Wait()
	defer cancel()
	work()
	return longest
}

// requireIntact requires that the newest running node accepts events, and has each acknowledged event once.
func (f *fleet) requireIntact() {
	f.t.Helper()
	running := f.running()
	newest := running[len(running)-1]
	f.publish(newest)
	require.False(f.t, f.t.Failed())
	stats, err := newest.service().Stats(f.t.Context(), oncelog.Linearizable)
	require.NoError(f.t, err)
	require.EqualValues(f.t, f.acknowledged, stats.Unique)
}
