package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/rpc"
)

// Leave removes a node from the cluster, by its name or id. The node stops when it learns of its
// removal, and its data directory can't be used again. A node that doesn't respond is removed only
// with force.
//
// The error is an [oncelog.ErrNotFound], an [oncelog.ErrRefused] if the remaining voters would have
// no majority, or an [oncelog.ErrUnavailable] if no leader was found in time. If an ErrUnavailable
// is also an [oncelog.ErrOutcomeUnknown], the node may have left or may still be removed.
func (n *Node) Leave(ctx context.Context, node string, force bool) (oncelog.Departure, error) {
	if err := n.checkOpen(oncelog.ErrUnavailable); err != nil {
		return oncelog.Departure{}, err
	}
	ctx, cancel := n.withTimeout(ctx)
	defer cancel()
	var unanswered error // from an attempt that may have removed the node, even if a later attempt fails differently
	for {
		leader, known, moved := n.group.Leader()
		var reply membership.LeaveReply
		err := fmt.Errorf("%w: no leader is known", oncelog.ErrNotApplied)
		if known {
			reply, err = n.askToLeave(ctx, leader, membership.LeaveRequest{Node: node, Force: force})
		}
		if errors.Is(err, oncelog.ErrOutcomeUnknown) {
			unanswered = err
		}
		if err == nil {
			if !reply.Leads {
				return oncelog.Departure(reply.Departed), reply.Err()
			}
			err = n.cluster.TransferFrom(ctx, leader, uuid.Nil)
		}
		select {
		case <-moved:
		case <-time.After(rpc.RetryPause):
		case <-ctx.Done():
			err = cmp.Or(unanswered, err)
			outcome := "may or may not have left"
			if errors.Is(err, oncelog.ErrNotApplied) {
				outcome = "has not left"
			}
			reason := errors.Join(err, context.Cause(ctx))
			return oncelog.Departure{}, fmt.Errorf("%w: node %s %s: %w",
				oncelog.ErrUnavailable, node, outcome, reason)
		}
	}
}

func (n *Node) askToLeave(
	ctx context.Context, leader uuid.UUID, r membership.LeaveRequest,
) (reply membership.LeaveReply, err error) {
	if leader == n.group.Self {
		return n.cluster.ServeLeave(ctx, r)
	}
	err = n.client.PostJSON(ctx, leader, rpc.MethodLeave, r, &reply)
	return reply, err
}

// leavingPause is how long a node stops accepting events before its removal. If the node stays a
// member after all, it then accepts events again.
const leavingPause = 15 * time.Second

// pause serves [rpc.MethodPause].
func (n *Node) pause(ctx context.Context, _ struct{}) (r membership.Paused, err error) {
	ctx, cancel := context.WithTimeout(ctx, membership.PauseTimeout)
	defer cancel()
	n.cluster.ExpectRemoval(leavingPause)
	r.PendingBytes = n.proposer.Pause(ctx, leavingPause)
	return r, nil
}
