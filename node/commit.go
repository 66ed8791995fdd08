package node

import (
	"context"
	"errors"
	"fmt"
	"time"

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

// addCheckpoint writes the leader's two times to the log.
func (n *Node) addCheckpoint(ctx context.Context) error {
	// The log counts milliseconds. A checkpoint needs a later one than the last, and a hold lasts through its last one.
	time.Sleep(time.Millisecond)
	last := n.group.Store.LastID() // before the time, so that no event seems older than it is
	tick := n.group.Tick()
	if _, err := n.asCluster().Propose(ctx, raftfsm.NewTimeCheckpoint(tick, last)); err != nil {
		return err
	}
	all := n.group.FSM.TimeCheckpoints()
	if len(all) == 0 || all[len(all)-1].Tick < tick || all[len(all)-1].Last < last {
		return errors.New("another time checkpoint came first")
	}
	return nil
}
