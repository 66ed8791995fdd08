package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/transport"
)

// leaveTimeout is how long the leader waits for a node's status before the node counts as dead. It
// is longer than statusTimeout, because a wrong result could lead someone to remove a node by
// force.
const leaveTimeout = 4 * time.Second

// LeaveRequest asks the leader to remove a node.
type LeaveRequest struct {
	// Node is a name or an id.
	Node string `json:"node"`
	// Force also removes a node that doesn't respond, or that can't store the events it has accepted.
	Force bool `json:"force"`
}

// Departure is an [oncelog.Departure] between nodes, where its fields have their Go names.
type Departure struct {
	Name, ID                 string
	Voters, FailureTolerance int
}

// LeaveReply is the leader's response. Exactly one of its fields is set.
type LeaveReply struct {
	// Departed is the node that was removed, now or earlier.
	Departed Departure `json:"departed"`
	// Leads means that the node is the leader, which must transfer leadership first.
	Leads bool `json:"leads"`
	// Unknown explains why no node was found, and Refused why the node wasn't removed.
	Unknown string `json:"unknown"`
	Refused string `json:"refused"`
}

// Err returns an oncelog.ErrNotFound, an oncelog.ErrRefused, or nil if the node has left.
func (r LeaveReply) Err() error {
	switch {
	case r.Unknown != "":
		return fmt.Errorf("%w: %s", oncelog.ErrNotFound, r.Unknown)
	case r.Refused != "":
		return fmt.Errorf("%w: %s", oncelog.ErrRefused, r.Refused)
	}
	return nil
}

// ServeLeave serves MethodLeave: it removes a node, as leader.
func (c *Cluster) ServeLeave(ctx context.Context, request LeaveRequest) (LeaveReply, error) {
	if _, err := c.Group.Leads(); err != nil {
		return LeaveReply{}, err
	}
	servers, at := c.Configuration()
	target, err := c.findServer(servers, request.Node)
	if err != nil && !errors.Is(err, errHasLeft) {
		return LeaveReply{Unknown: err.Error()}, nil
	}
	// While a hanging node delays the statuses, the commit index keeps growing. Compared with that later
	// index, the healthy nodes would seem behind.
	r := removal{target: target, force: request.Force, leader: c.Group.Self, commit: c.Group.CommitIndex()}
	// A leave only waits for the responses that it needs, or several at a time would run out of time.
	r.answers = statusesUntil(ctx, c.Client, c.others(), leaveTimeout, func(answers map[uuid.UUID]Status) bool {
		soFar := r
		soFar.answers = answers
		reply, _ := soFar.judge(servers)
		return reply.Refused == ""
	})
	if reply, isDue := r.judge(servers); !isDue {
		return reply, nil
	}
	// Once removed, the node can't store the events that it has accepted with a 202. If it stays a
	// member after all, it ends the pause on its own.
	if err := c.pause(ctx, target); err != nil && !request.Force {
		rejection := fmt.Sprintf("%s may have accepted events that are not stored yet; try again: %v",
			transport.NameIn(target.Address), err)
		return LeaveReply{Refused: rejection}, nil
	}
	return c.remove(ctx, r, servers, at)
}

// remove removes a member from the configuration at index at. Raft rejects that if the members have changed since then,
// because the checks would be out of date. remove then checks again, with the same responses.
func (c *Cluster) remove(ctx context.Context, r removal, servers []raft.Server, at uint64) (LeaveReply, error) {
	for {
		reply, isDue := r.judge(servers)
		if !isDue {
			return reply, nil
		}
		err := c.Group.RemoveServer(r.target.ID, at, changeTimeout).Error()
		if err == nil {
			c.Logger.Warn("a node was told to leave the cluster",
				"node", reply.Departed.Name, "id", reply.Departed.ID, "force", r.force, "voters", reply.Departed.Voters)
			return reply, nil
		}
		tried := at
		if _, notLeader := c.Group.Leads(); notLeader == nil && c.Group.FSM.WaitApplied(ctx, c.Group.CommitIndex()) == nil {
			servers, at = c.Configuration()
		}
		if at == tried {
			return LeaveReply{}, fmt.Errorf("%w: %w", oncelog.ErrOutcomeUnknown, err)
		}
	}
}

// removal is a request to leave, with the members' responses, and the leader's commit index from before they were asked.
type removal struct {
	target  raft.Server
	force   bool
	leader  uuid.UUID
	commit  uint64
	answers map[uuid.UUID]Status
}

// judge returns the reply for a configuration, and reports whether the target must be removed before it's sent.
func (r removal) judge(servers []raft.Server) (reply LeaveReply, isDue bool) {
	// Being alive isn't enough here: writes would stall until a voter that is far behind has caught up.
	remaining := countQuorum(servers, r.target.ID, func(s raft.Server) bool {
		status, answered := r.answers[serverID(s)]
		return serverID(s) == r.leader || answered && status.caughtUp(r.commit)
	})
	departed := LeaveReply{Departed: departure(r.target, remaining)}
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == r.target.ID })
	if i < 0 {
		return departed, false // repeating a removal succeeds, so a caller can retry after an unknown outcome
	}
	_, answered := r.answers[serverID(r.target)]
	leads := serverID(r.target) == r.leader
	if reason := mayLeave(servers[i], remaining, leads || answered, r.force); reason != "" {
		return LeaveReply{Refused: reason}, false
	}
	if leads {
		return LeaveReply{Leads: true}, false
	}
	return departed, true
}

// PauseTimeout limits how long a leaving node can take to store the events that it has accepted.
const PauseTimeout = 4 * time.Second

// Paused is the reply to MethodPause.
type Paused struct {
	// PendingBytes is the size of the events that were accepted but aren't stored yet.
	PendingBytes int64 `json:"pending_bytes"`
}

// pause asks a node to store the events that it has accepted, and to accept no others.
func (c *Cluster) pause(ctx context.Context, target raft.Server) error {
	ctx, cancel := context.WithTimeout(ctx, PauseTimeout+time.Second)
	defer cancel()
	var p Paused
	err := c.Client.PostJSON(ctx, serverID(target), rpc.MethodPause, struct{}{}, &p)
	if err == nil && p.PendingBytes > 0 {
		return fmt.Errorf("%d bytes are pending", p.PendingBytes)
	}
	return err
}

// mayLeave returns the reason why a node can't leave, or "". remaining contains the number of remaining
// voters, and how many of them have caught up.
func mayLeave(target raft.Server, remaining quorum, responds, force bool) string {
	name := transport.NameIn(target.Address)
	switch {
	case target.Suffrage == raft.Voter && remaining.voters == 0:
		return fmt.Sprintf("%s is the last voter and has the only copy of the events: "+
			"to shut the cluster down, stop the node", name)
	case target.Suffrage == raft.Voter && !remaining.hasMajority():
		return fmt.Sprintf("without %s, %d of the other %d voters would be up to date, and %d are needed: "+
			"start the others first, or wait until they have caught up",
			name, remaining.healthy, remaining.voters, remaining.majority())
	case !responds && !force:
		return fmt.Sprintf("%s does not answer: if it is only down, start it and retry; "+
			"if it is permanently lost, start a new node with the same name to replace it, or remove it with --force",
			name)
	}
	return ""
}

// errHasLeft is returned for a node that was in the configuration but has been removed.
var errHasLeft = errors.New("it has left already")

// findServer returns the server with a name or an id. If it was removed earlier, the error is
// errHasLeft, and the result contains whatever is still known about it.
func (c *Cluster) findServer(servers []raft.Server, node string) (raft.Server, error) {
	matches := func(s raft.Server) bool { return string(s.ID) == node || transport.NameIn(s.Address) == node }
	var found raft.Server
	var ids []string
	for _, s := range servers {
		if matches(s) {
			found = s
			ids = append(ids, string(s.ID))
		}
	}
	switch len(ids) {
	case 0:
		return c.findLeft(node, matches)
	case 1:
		return found, nil
	}
	// A dead node shares its name with its replacement until the leader removes it.
	return raft.Server{}, fmt.Errorf("%d nodes are named %s; name one by its id: %s",
		len(ids), node, strings.Join(ids, ", "))
}

// findLeft returns a server that was removed earlier. The state machine knows the servers that were
// removed since this node started, and gossip may know others.
func (c *Cluster) findLeft(node string, matches func(raft.Server) bool) (raft.Server, error) {
	if s, ok := c.Group.FSM.Departed(matches); ok {
		return s, errHasLeft
	}
	for _, g := range c.Gossip.Members() {
		s := raft.Server{ID: raft.ServerID(g.ID), Address: transport.ServerAddress(g.ID, g.RaftAddr, g.Name)}
		if g.Status == oncelog.Left && matches(s) {
			return s, errHasLeft
		}
	}
	return raft.Server{}, fmt.Errorf("no node of the cluster has the name or the id %s", node)
}

func departure(s raft.Server, remaining quorum) Departure {
	return Departure{
		Name: transport.NameIn(s.Address), ID: string(s.ID),
		Voters: remaining.voters, FailureTolerance: remaining.tolerance(),
	}
}
