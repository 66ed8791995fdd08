package membership

import (
	"cmp"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// With max-voters, the leader chooses the voters in each round. It moves votes quickly, because that can be undone,
// and a wrong suspicion only costs a member its vote. No voter is ever removed on a timer.

const (
	// minVoters is the floor for demotions, so an acknowledged event is always on two disks.
	minVoters = 3
	// absentTime is how long a voter can be silent before its vote goes to another member.
	absentTime = 5 * time.Second
)

// Placement is what a node's settings say about its vote. It travels in the status, because 0.14.0 rejects
// gossip metadata with a new field.
type Placement struct {
	// MaxVoters is 0 on a node that must have a vote to be ready, unless it's NonVoting.
	MaxVoters int    `json:"max_voters,omitzero"`
	Zone      string `json:"zone,omitzero"`
	NonVoting bool   `json:"non_voting,omitzero"`
}

// peer is what the leader knows about a member after a round.
type peer struct {
	// presence is what the member has last said, however long ago that was.
	presence
	// silence is 0 if the member has responded in this round.
	silence time.Duration
	// isReliable means that the member has responded in this round, is caught up, and has an intact log and store.
	isReliable bool
}

func isVoter(s raft.Server) bool { return s.Suffrage == raft.Voter }

// isPinned reports whether a member gets a vote however many voters there are, and keeps it even while it's silent.
// Without max-voters, a member can't be ready without a vote.
func (v view) isPinned(s raft.Server) bool {
	p := v.peers[s.ID]
	if p.isNonVoting {
		return false
	}
	// A dead voter's replacement may only be a stand-by, and would wait for its predecessor's removal forever.
	return v.maxVoters == 0 || !p.isMovable && (v.isAlive(s) || !v.hasSuccessor(s, v.isAlive))
}

// isEligible reports whether a member may keep its vote, or get one.
func (v view) isEligible(s raft.Server) bool {
	p := v.peers[s.ID]
	switch {
	case !isVoter(s) && (!v.isAlive(s) || !v.stable[string(s.ID)]), p.silence >= absentTime:
		return false
	case v.isPinned(s):
		return true
	case p.isNonVoting || p.isStopping:
		return false
	}
	return isVoter(s) || p.isReliable && !p.isDiskLow
}

// wantedVoters returns the members that should vote.
func (v view) wantedVoters() map[raft.ServerID]bool {
	eligible, others := partition(v.servers, v.isEligible)
	others, _ = partition(others, isVoter)
	pinned, free := partition(eligible, v.isPinned)
	wanted := make(map[raft.ServerID]bool)
	// An even number of voters survives no more failures than one voter less, and fewer losses of a zone.
	target := max(minVoters, min(v.maxVoters, len(eligible)-1+len(eligible)%2))
	for _, s := range v.spread(pinned, free, target) {
		wanted[s.ID] = true
	}
	kept, spare := partition(others, v.isPinned)
	for _, s := range kept {
		wanted[s.ID] = true
	}
	// Voters without a successor keep their votes, up to the floor. Recently heard voters are the likeliest to return.
	slices.SortStableFunc(spare, func(a, b raft.Server) int {
		p, q := v.peers[a.ID], v.peers[b.ID]
		return cmp.Or(cmp.Compare(p.silence, q.silence), trueFirst(q.isNonVoting, p.isNonVoting))
	})
	// If even the floor would have no majority, the whole cluster is stopping, and must start again as it was.
	isEnding := len(eligible) <= minVoters/2
	for _, s := range spare {
		if isEnding || len(wanted) < minVoters {
			wanted[s.ID] = true
		}
	}
	return wanted
}

// spread adds free members to the chosen ones until there are target of them, each from the zone with the fewest so far.
func (v view) spread(chosen, free []raft.Server, target int) []raft.Server {
	inZone := make(map[string]int)
	for _, s := range chosen {
		inZone[v.peers[s.ID].zone]++
	}
	for len(chosen) < target && len(free) > 0 {
		// Of equal members, MinFunc returns the oldest, which a scale-down usually stops last.
		best := slices.MinFunc(free, func(a, b raft.Server) int {
			return cmp.Or(
				cmp.Compare(inZone[v.peers[a.ID].zone], inZone[v.peers[b.ID].zone]),
				trueFirst(a.ID == v.leader, b.ID == v.leader),
				trueFirst(isVoter(a), isVoter(b)),
			)
		})
		chosen = append(chosen, best)
		inZone[v.peers[best.ID].zone]++
		free = slices.DeleteFunc(free, func(s raft.Server) bool { return s.ID == best.ID })
	}
	return chosen
}

// nextDemotion returns a voter that isn't wanted, and that the others can commit without. Silent ones come first,
// and the leader comes last.
func (v view) nextDemotion(wanted map[raft.ServerID]bool) (raft.Server, bool) {
	unwanted, _ := partition(v.servers, func(s raft.Server) bool {
		rest := countQuorum(v.servers, s.ID, func(s raft.Server) bool { return v.peers[s.ID].isReliable })
		return isVoter(s) && !wanted[s.ID] && rest.voters >= minVoters && rest.hasMajority()
	})
	if len(unwanted) == 0 {
		return raft.Server{}, false
	}
	return slices.MinFunc(unwanted, func(a, b raft.Server) int {
		return cmp.Or(trueFirst(b.ID == v.leader, a.ID == v.leader), cmp.Compare(v.peers[b.ID].silence, v.peers[a.ID].silence))
	}), true
}

// isForgotten reports whether a member has been gone for so long that it's removed. A voter never is.
func (v view) isForgotten(s raft.Server) bool {
	return v.forgetAfter > 0 && !isVoter(s) && !v.isAlive(s) && v.peers[s.ID].silence >= v.forgetAfter
}

// isSettled reports whether no vote would move, even if all members that respond had caught up.
func (v view) isSettled() bool {
	hopeful := v
	hopeful.stable, hopeful.peers = make(map[string]bool), make(map[raft.ServerID]peer)
	for _, s := range v.servers {
		p, isKnown := v.peers[s.ID]
		if !isKnown {
			return false // it was added after the round, and may be a successor
		}
		p.isReliable = p.silence == 0 && !p.isImpaired
		hopeful.stable[string(s.ID)], hopeful.peers[s.ID] = p.silence == 0, p
	}
	wanted := hopeful.wantedVoters()
	return !slices.ContainsFunc(v.servers, func(s raft.Server) bool { return wanted[s.ID] != isVoter(s) })
}

// partition returns the servers that match, and the others.
func partition(servers []raft.Server, matches func(raft.Server) bool) (matching, others []raft.Server) {
	for _, s := range servers {
		if matches(s) {
			matching = append(matching, s)
		} else {
			others = append(others, s)
		}
	}
	return matching, others
}

// trueFirst compares two facts for sorting.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}
