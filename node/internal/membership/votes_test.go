package membership

import (
	"fmt"
	"iter"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/gossip"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

const testForgetAfter = time.Minute

// sketch describes a member for a test of decide.
type sketch struct {
	votes bool
	peer
}

func (m sketch) String() string { return fmt.Sprintf("{votes:%t %+v}", m.votes, m.peer) }

// states are the conditions that a member can be in. The first two can lead.
var states = []peer{
	{presence: presence{isMovable: true}, isReliable: true},
	{presence: presence{isMovable: true, isStopping: true}, isReliable: true},
	{presence: presence{isMovable: true, zone: "b"}, isReliable: true},
	{presence: presence{}, isReliable: true},
	{presence: presence{isMovable: true, isNonVoting: true}, isReliable: true},
	{presence: presence{isMovable: true, isImpaired: true}},
	{presence: presence{isMovable: true}, silence: time.Second},
	{presence: presence{isMovable: true}, silence: testForgetAfter},
	{presence: presence{}, silence: testForgetAfter},
}

// viewOf returns the view of the first member.
func viewOf(maxVoters int, members ...sketch) view {
	var servers []raft.Server
	var alive []gossip.Member
	peers := make(map[raft.ServerID]peer)
	for i, m := range members {
		id := string(rune('a' + i))
		s := serverOf(id, id, raft.Nonvoter)
		if m.votes {
			s.Suffrage = raft.Voter
		}
		if m.silence < absentTime {
			alive = append(alive, gossip.Member{Meta: gossip.Meta{ID: id, Name: id, RaftAddr: "h:2"}, Status: oncelog.Alive})
		}
		servers, peers[s.ID] = append(servers, s), m.peer
	}
	v := newView(servers, alive)
	v.leader, v.maxVoters, v.forgetAfter, v.peers = "a", maxVoters, testForgetAfter, peers
	for id, p := range peers {
		v.stable[string(id)] = p.silence == 0
	}
	return v
}

// clustersOf yields each cluster of a size, apart from the order of the followers.
func clustersOf(size int) iter.Seq[[]sketch] {
	var kinds []sketch
	for _, p := range states {
		kinds = append(kinds, sketch{true, p}, sketch{false, p})
	}
	return func(yield func([]sketch) bool) {
		var extend func(members []sketch, from int) bool
		extend = func(members []sketch, from int) bool {
			if len(members) == size {
				return yield(members)
			}
			for i := from; i < len(kinds); i++ {
				if !extend(append(members, kinds[i]), i) {
					return false
				}
			}
			return true
		}
		_ = extend([]sketch{{true, states[0]}}, 0) && extend([]sketch{{true, states[1]}}, 0)
	}
}

func TestEachClusterOfFiveMembersSettlesSafely(t *testing.T) {
	t.Parallel()
	for size := 1; size <= 5; size++ {
		requireAllSettle(t, size)
	}
}

func TestEachClusterOfSixMembersSettlesSafely(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	requireAllSettle(t, 6)
}

func requireAllSettle(t *testing.T, size int) {
	t.Helper()
	for members := range clustersOf(size) {
		for _, maxVoters := range []int{0, 3, 5} {
			if fault := settle(viewOf(maxVoters, members...)); fault != "" {
				t.Fatalf("%s, with max-voters %d and the members %v", fault, maxVoters, members)
			}
		}
	}
}

func (v view) reliable() quorum {
	return countQuorum(v.servers, "", func(s raft.Server) bool { return v.peers[s.ID].isReliable })
}

// settle applies changes until there are none, and returns the first rule that they break, or "".
func settle(v view) string {
	if !v.reliable().hasMajority() {
		return "" // the leader can't commit a change
	}
	for range 4 * len(v.servers) {
		next := v.decide()
		if next.kind == noChange {
			return faultOfResult(v)
		}
		if next.kind == handOver {
			wanted := v.wantedVoters()
			i := slices.IndexFunc(v.servers, func(s raft.Server) bool {
				return isVoter(s) && wanted[s.ID] && v.peers[s.ID].isReliable && !v.peers[s.ID].isStopping
			})
			if i < 0 {
				return "" // the leader stays until a successor has caught up
			}
			v.leader = v.servers[i].ID
			continue
		}
		if fault := v.apply(next); fault != "" {
			return fault
		}
	}
	return "the votes keep moving"
}

// apply makes a change, and returns the rule that it breaks, or "".
func (v *view) apply(next change) string {
	i := slices.IndexFunc(v.servers, func(s raft.Server) bool { return string(s.ID) == next.id })
	s := &v.servers[i]
	p := v.peers[s.ID]
	isFixed := !p.isNonVoting && (v.maxVoters == 0 || !p.isMovable)
	switch {
	case next.kind == promote && (isFixed || p.isReliable && !p.isStopping && !p.isNonVoting):
		s.Suffrage = raft.Voter
	case next.kind == demote && !isFixed && s.ID != v.leader:
		s.Suffrage = raft.Nonvoter
		if rest := v.reliable(); !rest.hasMajority() || rest.voters < minVoters {
			return "a demotion leaves too few voters"
		}
	case next.kind == forget && !isVoter(*s) && p.silence >= testForgetAfter:
		v.servers = slices.Delete(v.servers, i, i+1)
	default:
		return fmt.Sprintf("the change %+v isn't allowed", next)
	}
	return ""
}

// faultOfResult checks the voters of a cluster that has settled.
func faultOfResult(v view) string {
	isHealthy := func(s raft.Server) bool {
		p := v.peers[s.ID]
		return p.isReliable && !p.isStopping && !p.isNonVoting
	}
	healthy, others := partition(v.servers, isHealthy)
	voters, _ := partition(v.servers, isVoter)
	// Fixed members and those that are only briefly out of order may have votes too.
	mayVote := func(s raft.Server) bool {
		p := v.peers[s.ID]
		return !p.isMovable || p.isImpaired || p.silence == time.Second
	}
	if v.maxVoters == 0 || len(healthy) < minVoters || slices.ContainsFunc(v.servers, mayVote) {
		return ""
	}
	switch {
	case len(voters) != min(v.maxVoters, len(healthy)-1+len(healthy)%2):
		return fmt.Sprintf("%d members vote in the end", len(voters))
	case slices.ContainsFunc(others, isVoter):
		return "a member keeps its vote although it has a successor"
	case !v.isSettled():
		return "a stopping voter would wait for further changes"
	}
	return ""
}

func TestAStoppingVoterIsReleasedOnlyOnceNobodyCanSucceedIt(t *testing.T) {
	t.Parallel()
	healthy, stopping := sketch{true, states[0]}, sketch{true, states[1]}
	require.Len(t, viewOf(5, healthy, healthy, stopping).released(), 1, "the floor keeps its vote")
	require.Len(t, viewOf(5, stopping, stopping, stopping, stopping, stopping).released(), 5, "the whole cluster stops")
	require.Len(t, viewOf(5, healthy, healthy, healthy, sketch{false, states[1]}).released(), 1, "it has no vote")

	v := viewOf(5, healthy, healthy, stopping, sketch{false, peer{presence: presence{isMovable: true}}})
	v.stable["d"] = false
	require.Equal(t, change{}, v.decide())
	require.Empty(t, v.released(), "its successor is still catching up")
}

func TestAMemberWithAFullDiskGetsNoVote(t *testing.T) {
	t.Parallel()
	healthy, full := sketch{true, states[0]}, sketch{false, states[0]}
	require.Equal(t, promote, viewOf(3, healthy, healthy, full).decide().kind)
	full.isDiskLow = true
	require.Equal(t, change{}, viewOf(3, healthy, healthy, full).decide())
}

func TestALeaderWithoutAVoteHandsOver(t *testing.T) {
	t.Parallel()
	healthy := sketch{true, states[0]}
	require.Equal(t, handOver, viewOf(3, sketch{false, states[1]}, healthy, healthy, healthy).decide().kind)
}
