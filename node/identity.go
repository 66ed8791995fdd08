package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog/node/datadir"
	"github.com/oncelog/oncelog/node/internal/consensus"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/raftfsm"
)

// These errors of [New] and [Verify] mean that a node can't use its data directory.
var (
	// ErrDirectoryInUse means that another process has the directory open.
	ErrDirectoryInUse = datadir.ErrInUse
	// ErrForeignDirectory means that the directory belongs to another node, another cluster or
	// something else.
	ErrForeignDirectory = datadir.ErrForeign
	// ErrLeft means that the directory's node has left its cluster.
	ErrLeft = datadir.ErrLeft
	// ErrForgotten means that the cluster has removed the node in its absence. A running node stops with it too. At
	// the next start, the node deletes its files and joins as a new node, if the leader confirms that this loses nothing.
	ErrForgotten = membership.ErrForgotten
	// ErrRecovery means that the node can't apply the peers.json file in the directory.
	ErrRecovery = membership.ErrRecovery
)

// These errors of [New] mean that another running node has this node's id or name.
var (
	// ErrNameTaken means that another node of the cluster already uses the name.
	ErrNameTaken = errors.New("the name is taken")
	// ErrCloned means that another node has this node's id, because one data directory is a copy of
	// the other. Both nodes would vote, and Raft would count two votes.
	ErrCloned = membership.ErrCloned
)

// joinTimeout bounds a new node's wait for gossip to join.
const joinTimeout = 5 * time.Second

// checkIdentity returns an error if another node has this node's id or name, or if this node was
// removed from its cluster. It runs before Raft starts, because such a node must not vote. Gossip
// may be out of date, so checkIdentity also contacts the other node.
func (n *Node) checkIdentity() error {
	// A member knows the others' addresses without gossip, and its cluster may be waiting for its
	// vote. So if another node hangs, a member hardly waits for gossip. The replies still get their
	// whole timeout: a slow one may be all that keeps this node from voting with a reset disk.
	gossipWait := joinTimeout
	if n.dir.Identity().ClusterID != uuid.Nil {
		gossipWait = consensus.RoundTimeout / 2
	}
	select {
	case <-n.gossip.Asked():
	case <-time.After(gossipWait):
		n.awaitAnyNode()
	}
	if err := n.cluster.Twin.Check(context.Background()); err != nil {
		return err
	}
	if err := n.cluster.CheckMember(context.Background(), n.config.DataDir); err != nil {
		return err
	}
	holder, taken := n.gossip.NameTaken(n.config.Name)
	if id, err := uuid.Parse(holder.ID); taken && err == nil && n.dialer.Answers(id, holder.RaftAddr) {
		return fmt.Errorf("%w: %q is node %s at %s; choose another",
			ErrNameTaken, holder.Name, holder.ID, holder.RaftAddr)
	}
	return nil
}

// awaitAnyNode gives gossip more time to find a first node, if this member may have been forgotten. All the members
// that it knows may have been replaced since then.
func (n *Node) awaitAnyNode() {
	if !n.config.mayRejoin() || n.dir.Identity().ClusterID == uuid.Nil {
		return
	}
	for end := time.Now().Add(joinTimeout); len(n.gossip.Members()) < 2 && time.Now().Before(end); {
		time.Sleep(rpc.RetryPause)
	}
}

// renewSession returns a session later than the last one that the state machine has recorded for
// this node.
func (n *Node) renewSession() raftfsm.SessionID {
	own := n.dir.Identity().NodeID
	if err := n.dir.Update(func(s *datadir.Identity) { s.Outrun(n.group.FSM.Session(own)) }); err != nil {
		n.fail(err)
	}
	return raftfsm.SessionID{Node: own, Run: n.dir.Identity().Session()}
}
