package node

import (
	"slices"

	"github.com/oncelog/oncelog/raftfsm"
)

// prepareClaim returns the command to log for a batch that claims events.
func (n *Node) prepareClaim(command []byte, b raftfsm.Batch) ([]byte, error) {
	if _, err := n.group.Leads(); err != nil {
		return nil, err // before that, the state machine may not have applied a recovery
	}
	// After a recovery, a worker may still have a claim that only the lost nodes knew. The numbers of claims then
	// jump ahead, so that its report doesn't count for another worker's claim.
	if !n.group.FSM.RepeatsClaims() {
		return command, nil
	}
	b.Operations = slices.Insert(b.Operations, 0, raftfsm.NewSkipClaims())
	return raftfsm.EncodeOperations(b), nil
}
