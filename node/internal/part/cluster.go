// Package part defines what the parts of a node ask of their cluster. Consumers, erasures, schemas,
// tokens and retention all use [Cluster], and none of them knows how a request reaches the leader.
//
// Two verbs keep the two kinds of traffic apart. To propose is to send a change through the Raft log.
// To ask is to poll the other nodes directly, which changes nothing and needs no majority.
package part

import (
	"context"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/raftfsm"
)

// Cluster is the cluster as the parts of one node see it. The node implements it in node/cluster.go.
// Its methods may be called from any goroutine, and those with a context limit how long they take.
type Cluster interface {
	// Propose has the cluster apply operations, either all or none, and returns their result, or 0 if
	// they have none. It fails if another log has replaced this one.
	Propose(ctx context.Context, operations ...raftfsm.Operation) (result uint64, err error)
	// CatchUp waits until this node has applied everything acknowledged before the call.
	CatchUp(ctx context.Context) error
	// Answers returns the last status that each node has reported. It sends no requests.
	Answers() map[uuid.UUID]membership.Answer
	// Absent returns the stand-bys and the non-voting members that didn't respond to the last round of requests.
	Absent() map[uuid.UUID]oncelog.Member
	// AwaitMembers waits up to 3 s until all nodes, except absent ones, have applied everything acknowledged before the
	// call. It returns the names of the nodes that haven't, even absent ones. Without a quorum, it returns all nodes.
	AwaitMembers(ctx context.Context) (pending []string)
	Roster
}

// Roster lists the members of a cluster, and polls them. [membership.Cluster] implements it.
type Roster interface {
	// Members maps the id of each member to its name.
	Members() map[uuid.UUID]string
	// AskMembers returns the status of this node, and of each member that responds in time.
	AskMembers(ctx context.Context) map[uuid.UUID]membership.Status
}
