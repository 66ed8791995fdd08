package membership

import (
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/node/datadir"
)

// Every node keeps track of when it last heard each member, because it may lead next. A deployment can replace all
// nodes sooner than a member is forgotten, so a new node takes over what the others know about silent members.

// presence is what a member has last said about itself.
type presence struct {
	// heardAt is when the member last responded. With isHearsay, it has never responded to this run of this node.
	heardAt   time.Time
	isHearsay bool
	zone      string
	// isMovable means that the member has max-voters, and isImpaired that its log or store has lost something.
	isMovable, isNonVoting, isStopping, isDiskLow, isImpaired bool
}

// Absence is what a node tells the others about a silent member.
type Absence struct {
	Silence time.Duration `json:"silence"`
	// Movable means that the member had max-voters when it last responded.
	Movable bool `json:"movable,omitzero"`
}

// hear returns what this node knows about each member after a round. Only Run may call it.
func (c *Cluster) hear(servers []raft.Server, answers map[uuid.UUID]Status) map[raft.ServerID]peer {
	now, stored := time.Now(), c.Dir.Identity().Movable
	peers, absent := make(map[raft.ServerID]peer), make(map[uuid.UUID]Absence)
	for _, s := range servers {
		id := serverID(s)
		if status, answered := answers[id]; answered {
			_, isCaughtUp := c.caughtUp[string(s.ID)]
			p := status.presence(now)
			peers[s.ID] = peer{presence: p, isReliable: isCaughtUp && !p.isImpaired}
			continue
		}
		before, isKnown := c.peers[s.ID]
		p := before.presence
		if !isKnown {
			p = presence{heardAt: now, isHearsay: true, isMovable: slices.Contains(stored, id)}
		}
		if p.isHearsay {
			p.adopt(id, now, answers)
		}
		// A member may be too busy for its status, or a firewall may block only gossip.
		if c.Group.Responds(s.ID) {
			p.heardAt = now
		}
		silence := max(now.Sub(p.heardAt), 1) // 0 would mean that it has responded
		peers[s.ID], absent[id] = peer{presence: p, silence: silence}, Absence{Silence: silence, Movable: p.isMovable}
	}
	c.peers = peers
	c.absent.Store(&absent)
	c.storeMovable(servers)
	return peers
}

func (s Status) presence(at time.Time) presence {
	return presence{
		heardAt: at, zone: s.Placement.Zone, isMovable: s.Placement.MaxVoters > 0, isNonVoting: s.Placement.NonVoting,
		isStopping: s.Stopping, isDiskLow: s.DiskLow, isImpaired: s.Problem != "" || s.Damage != "",
	}
}

// adopt adds what the other nodes know about a silent member.
func (p *presence) adopt(id uuid.UUID, now time.Time, answers map[uuid.UUID]Status) {
	for _, s := range answers {
		a := s.Absent[id]
		p.isMovable = p.isMovable || a.Movable
		if heardAt := now.Add(-a.Silence); heardAt.Before(p.heardAt) {
			p.heardAt = heardAt
		}
	}
}

// storeMovable records which members have max-voters. Otherwise, a dead voter would keep its vote forever once all
// other nodes have restarted.
func (c *Cluster) storeMovable(servers []raft.Server) {
	if c.Placement.MaxVoters == 0 {
		return
	}
	servers, _ = partition(servers, func(s raft.Server) bool { return c.peers[s.ID].isMovable })
	movable := MemberIDs(raft.Configuration{Servers: servers})
	// Right after a start, the store may be behind, and know no members yet.
	if len(movable) == 0 || slices.Equal(movable, c.Dir.Identity().Movable) {
		return
	}
	if err := c.Dir.Update(func(s *datadir.Identity) { s.Movable = movable }); err != nil {
		c.Logger.Warn("the members' settings could not be recorded; retrying", "error", err)
	}
}

// Tell adds to this node's status what the others need to move votes and to forget members.
func (c *Cluster) Tell(s *Status) {
	s.Placement, s.Voters = c.Placement, c.Group.Voters()
	if absent := c.absent.Load(); absent != nil {
		s.Absent = *absent
	}
	if released := c.released.Load(); released != nil {
		s.Released = *released
	}
	if turnedAway := c.turnedAway.Load(); turnedAway != nil {
		s.TurnedAway = *turnedAway
	}
}
