package node

import (
	"context"

	"github.com/google/uuid"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/membership"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
)

// asCluster returns the cluster as this node's parts see it. The result looks up the proposer
// and the monitor at each call, so a part can be created before they exist.
func (n *Node) asCluster() part.Cluster { return delegate{n} }

// delegate implements [part.Cluster]. It is a type of its own so that its methods don't become
// part of the API of [Node].
type delegate struct{ n *Node }

func (d delegate) Propose(ctx context.Context, operations ...raftfsm.Operation) (uint64, error) {
	if err := d.n.checkServing(oncelog.ErrNotApplied); err != nil {
		return 0, err // another log has replaced this one, and the operations would have no effect there
	}
	ctx, cancel := d.n.withTimeout(ctx)
	defer cancel()
	return d.n.proposer.Propose(ctx, operations...)
}

func (d delegate) CatchUp(ctx context.Context) error { return d.n.prepare(ctx, oncelog.Linearizable) }

func (d delegate) Answers() map[uuid.UUID]membership.Answer { return d.n.monitor.Answers() }

func (d delegate) Absent() map[uuid.UUID]oncelog.Member { return d.n.monitor.Absent() }

func (d delegate) Members() map[uuid.UUID]string { return d.n.cluster.Members() }

func (d delegate) AskMembers(ctx context.Context) map[uuid.UUID]membership.Status {
	return d.n.cluster.AskMembers(ctx)
}

func (d delegate) AwaitMembers(ctx context.Context) []string {
	applied := func() uint64 { return d.n.group.Store.Applied().Index }
	return part.AwaitMembers(ctx, d, applied, d.n.service().Cluster)
}
