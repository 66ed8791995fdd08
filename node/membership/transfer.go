package membership

import (
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/consensus"
	"github.com/oncelog/oncelog/node/rpc"
)

// TransferTo transfers leadership to the voter with the given id. If the id is uuid.Nil, it chooses
// the best voter. The error is a consensus.ErrNotLeader, an oncelog.ErrNotFound, or an
// oncelog.ErrUnavailable if no voter takes over in time.
func (c *Cluster) TransferTo(ctx context.Context, to uuid.UUID) error {
	if c.Group.State() != raft.Leader {
		return consensus.ErrNotLeader
	}
	if to == c.Group.Self {
		return nil
	}
	next, err := c.bestTarget(ctx, to)
	if err != nil {
		return err
	}
	return c.handTo(next)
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

// isBetterThan reports whether t is a better leader than other. A voter with enough disk space is
// better than one without. Otherwise, the voter that has applied more is better.
func (t Target) isBetterThan(other Target) bool {
	if t.DiskLow != other.DiskLow {
		return other.DiskLow
	}
	return t.Applied > other.Applied
}

// bestTarget returns the voter with the given id. If the id is uuid.Nil, it returns the best voter
// other than this node. It only returns voters that have just responded: a leader doesn't accept
// events during a transfer, and a transfer to a dead node would last until the dial fails.
func (c *Cluster) bestTarget(ctx context.Context, to uuid.UUID) (best Target, err error) {
	asked := slices.DeleteFunc(slices.Clone(c.Group.FSM.Configuration().Servers), func(s raft.Server) bool {
		id := serverID(s)
		return s.Suffrage != raft.Voter || id == c.Group.Self || to != uuid.Nil && to != id
	})
	if len(asked) == 0 && to != uuid.Nil {
		return best, fmt.Errorf("%w: no voter has the id %s", oncelog.ErrNotFound, to)
	}
	answers := statuses(ctx, c.Client, MemberIDs(raft.Configuration{Servers: asked}), consensus.RoundTimeout)
	if len(answers) == 0 {
		return best, fmt.Errorf("%w: leadership was not handed over: of %d voters none answers",
			oncelog.ErrUnavailable, len(asked))
	}
	for _, s := range asked {
		status, answered := answers[serverID(s)]
		if next := (Target{s, status}); answered && (best.ID == "" || next.isBetterThan(best)) {
			best = next
		}
	}
	return best, nil
}

// handTo transfers leadership to a target. The error is an oncelog.ErrUnavailable.
func (c *Cluster) handTo(next Target) error {
	if err := c.Group.LeadershipTransferToServer(next.ID, next.Address).Error(); err != nil {
		return fmt.Errorf("%w: leadership was not handed over: %w", oncelog.ErrUnavailable, err)
	}
	return nil
}
