package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

// prepareClaim returns the command to log for a batch that claims events.
func (n *Node) prepareClaim(ctx context.Context, command []byte, b raftfsm.Batch) ([]byte, error) {
	if _, err := n.group.Leads(); err != nil {
		return nil, err // before that, the state machine may not have applied a recovery
	}
	skip, err := n.consumers.MustSkipClaims(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", oncelog.ErrNotApplied, err)
	}
	if !skip {
		return command, nil
	}
	b.Operations = slices.Insert(b.Operations, 0, raftfsm.NewSkipClaims())
	return raftfsm.EncodeOperations(b), nil
}
