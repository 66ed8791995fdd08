package node

import "github.com/oncelog/oncelog/raftfsm"

// commit stamps a command with the time and appends it to the Raft log. Only a leader can do this.
func (n *Node) commit(command []byte) (any, error) {
	if err := n.guard.BeginWrite(); err != nil {
		return nil, err
	}
	defer n.guard.EndWrite()
	if raftfsm.HasTick(command) {
		raftfsm.StampTick(command, n.group.Tick())
	}
	raftfsm.Stamp(command, n.clock.Now().UnixNano())
	return n.group.Propose(command)
}
