package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/ingest"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// submit sends a command with one batch to the leader, once, and waits until it is applied. The
// error is an [oncelog.ErrNotApplied], an [oncelog.ErrDiskFull], an [oncelog.ErrOutcomeUnknown] or
// an error of the state machine.
func (n *Node) submit(ctx context.Context, command []byte) ([]store.Outcome, error) {
	leader, known, _ := n.group.Leader()
	switch {
	case !known:
		return nil, fmt.Errorf("%w: no leader is known", oncelog.ErrNotApplied)
	case leader == n.group.Self:
		// Raft keeps the slice, and the proposer may resend the command, so Raft gets a copy.
		return n.propose(ctx, slices.Clone(command), leader)
	default:
		reply, err := n.client.Post(ctx, leader, rpc.MethodForward, command)
		if err != nil {
			return nil, err
		}
		return ingest.DecodeReply(reply)
	}
}

// acceptForwarded serves MethodForward. If this node isn't the leader, the call fails: each command
// is forwarded only once, so it can't go in circles.
func (n *Node) acceptForwarded(ctx context.Context, command []byte) ([]byte, error) {
	outcomes, err := n.propose(ctx, command, rpc.Caller(ctx))
	return ingest.EncodeReply(outcomes, err)
}

// propose appends a command from a node to the Raft log. It rejects events if the disk is low on
// space. It always accepts operations, because they are small, and revoking a token must work on a
// full disk.
func (n *Node) propose(ctx context.Context, command []byte, from uuid.UUID) ([]store.Outcome, error) {
	b, err := checkBatchCommand(command, from)
	if err != nil {
		return nil, err
	}
	if err := n.disk.Err(); err != nil && len(b.Operations) == 0 {
		return nil, err
	}
	if err := n.gate.Check(ctx, raftfsm.KindOf(command)); err != nil {
		return nil, fmt.Errorf("%w: %w", oncelog.ErrNotApplied, err)
	}
	if b.Holds != nil || hasOperation(&b, raftfsm.ChangeEra) {
		// Until the term is open, the log's own time may still jump ahead, which would cut a hold or a key's life short.
		if _, err := n.group.Leads(); err != nil {
			return nil, err
		}
	}
	if hasOperation(&b, raftfsm.TakeLanes) {
		if command, err = n.prepareClaim(command, b); err != nil {
			return nil, err
		}
	}
	return n.sequencer.Submit(command)
}

func hasOperation(b *raftfsm.Batch, code raftfsm.OperationCode) bool {
	return slices.ContainsFunc(b.Operations, func(o raftfsm.Operation) bool { return o.Code == code })
}

// checkBatchCommand decodes a command that a node sent. It returns an error unless the command
// contains one valid batch of that node. The sender has checked the command too, but a mistake
// would be costly: a command that can't be decoded would stop every node, each time it starts, and
// a batch in another node's name would use up the numbers of that node's session.
func checkBatchCommand(command []byte, from uuid.UUID) (b raftfsm.Batch, err error) {
	c, err := raftfsm.Decode(command)
	if err != nil {
		return b, fmt.Errorf("%w: %w", oncelog.ErrNotApplied, err)
	}
	if len(c.Batches) != 1 {
		return b, fmt.Errorf("%w: a node sends one batch in a command", oncelog.ErrNotApplied)
	}
	b = c.Batches[0]
	if b.Session.Node != from {
		return b, fmt.Errorf("%w: a batch of node %s, sent by node %s", oncelog.ErrNotApplied, b.Session.Node, from)
	}
	if err := store.ValidateRecords(b.Records); err != nil {
		return b, fmt.Errorf("%w: %w", oncelog.ErrNotApplied, err)
	}
	return b, nil
}
