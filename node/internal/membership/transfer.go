package membership

import (
	"context"
	"fmt"
	"slices"
	"sort"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/rpc"
)

// TransferTo transfers leadership to the voter with the given id. If the id is uuid.Nil, it chooses
// the best voter. The error is a consensus.ErrNotLeader, an oncelog.ErrNotFound, or an
// oncelog.ErrUnavailable if no voter is up to date and takes over in time.
func (c *Cluster) TransferTo(ctx context.Context, to uuid.UUID) error {
	if c.Group.State() != raft.Leader {
		return consensus.ErrNotLeader
	}
	if to == c.Group.Self {
		return nil
	}
	targets, err := c.targets(ctx, to)
	if err != nil {
		return err
	}
	return c.handTo(ctx, targets)
}

// TransferRequest asks the leader to transfer leadership to the node To, or to any voter if To is
// uuid.Nil.
type TransferRequest struct {
	To uuid.UUID `json:"to"`
}

// TransferFrom asks the leader to transfer leadership to a voter. See TransferTo.
func (c *Cluster) TransferFrom(ctx context.Context, leader, to uuid.UUID) error {
	if leader == c.Group.Self {
		return c.TransferTo(ctx, to)
	}
	var done TransferRequest
	return c.Client.PostJSON(ctx, leader, rpc.MethodTransfer, TransferRequest{To: to}, &done)
}

// ServeTransfer serves rpc.MethodTransfer.
func (c *Cluster) ServeTransfer(ctx context.Context, r TransferRequest) (TransferRequest, error) {
	return r, c.TransferTo(ctx, r.To)
}

// Target is a voter that can take over from this leader, with its status.
type Target struct {
	raft.Server
	Status
}

// isBetterThan reports whether t is a better leader than other. Enough disk space matters most, then an
// intact store, and then how much the voter has applied. Among voters that are up to date, a slow one comes last.
func (t Target) isBetterThan(other Target) bool {
	commit := max(t.Commit, other.Commit)
	switch {
	case t.DiskLow != other.DiskLow:
		return other.DiskLow
	case (t.Damage == "") != (other.Damage == ""):
		return t.Damage == ""
	case t.Slow != other.Slow && t.caughtUp(commit) && other.caughtUp(commit):
		return other.Slow
	}
	return t.Applied > other.Applied
}

// targets returns the voter with the given id. If the id is uuid.Nil, it returns the voters other than
// this node, the best one first. It only returns voters that have just responded.
func (c *Cluster) targets(ctx context.Context, to uuid.UUID) (all []Target, err error) {
	asked := slices.DeleteFunc(slices.Clone(c.Group.FSM.Configuration().Servers), func(s raft.Server) bool {
		id := serverID(s)
		isWanted := to == uuid.Nil || to == id
		return s.Suffrage != raft.Voter || id == c.Group.Self || !isWanted
	})
	if len(asked) == 0 && to != uuid.Nil {
		return nil, fmt.Errorf("%w: no voter has the id %s", oncelog.ErrNotFound, to)
	}
	answers := statuses(ctx, c.Client, MemberIDs(raft.Configuration{Servers: asked}), consensus.RoundTimeout)
	if len(answers) == 0 {
		return nil, fmt.Errorf("%w: leadership was not handed over: no suitable voter responds", oncelog.ErrUnavailable)
	}
	for _, s := range asked {
		if status, answered := answers[serverID(s)]; answered {
			all = append(all, Target{s, status})
		}
	}
	sort.SliceStable(all, func(i, j int) bool { return all[i].isBetterThan(all[j]) })
	return all, nil
}

// handTo transfers leadership to the first of the targets that keeps up with the log.
func (c *Cluster) handTo(ctx context.Context, targets []Target) error {
	voters := make([]raft.Server, len(targets))
	for i, t := range targets {
		voters[i] = t.Server
	}
	return c.Group.HandOver(ctx, voters...)
}

// stepDown hands leadership to a voter that isn't unfit, if this node leads and there is such a voter.
func (c *Cluster) stepDown(ctx context.Context, reason string, isUnfit func(Target) bool) {
	if c.Group.State() != raft.Leader {
		return
	}
	targets, _ := c.targets(ctx, uuid.Nil) // after an error, there are none
	// If all voters have the same problem, they would only pass leadership around.
	targets = slices.DeleteFunc(targets, isUnfit)
	if len(targets) == 0 {
		return
	}
	if err := c.handTo(ctx, targets); err != nil {
		c.Logger.Warn("this node should hand over leadership, but can't yet", "reason", reason, "error", err)
	}
}

// stepDownIfDamaged hands over leadership if this node's store is corrupted, so that followers get their
// copies from an intact node.
func (c *Cluster) stepDownIfDamaged(ctx context.Context) {
	if c.Group.Store.Damage() != nil {
		// A voter with a full disk would hand leadership right back.
		c.stepDown(ctx, "its store is corrupted", func(t Target) bool { return t.Damage != "" || t.DiskLow })
	}
}
