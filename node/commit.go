package node

import (
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

// commit stamps a command with the time and appends it to the Raft log. Only a leader can do this.
func (n *Node) commit(command []byte) (any, error) {
	if err := n.guard.BeginWrite(); err != nil {
		return nil, err
	}
	if raftfsm.HasTick(command) {
		raftfsm.StampTick(command, n.group.Tick())
	}
	raftfsm.Stamp(command, n.clock.Now().UnixNano())
	result, err := n.group.Propose(command)
	n.guard.EndWrite()
	if err != nil {
		return nil, err
	}
	// A restored log that couldn't record its first event may yield after a restart, and lose the event.
	if err := n.guard.CheckSaved(); err != nil {
		return nil, fmt.Errorf("%w: %w", oncelog.ErrOutcomeUnknown, err)
	}
	return result, nil
}
