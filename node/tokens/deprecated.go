package tokens

import (
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/consensus"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/raftfsm"
)

// New returns a registry that calls operate and catchUp.
//
// Deprecated: Use [NewRegistry].
func New(
	g *consensus.Group, operate func(context.Context, ...raftfsm.Operation) error,
	catchUp func(context.Context) error, cluster func(context.Context) (oncelog.Cluster, error),
) *Registry {
	r := NewRegistry(g, nil, cluster)
	r.Operate, r.CatchUp = operate, catchUp
	return r
}

// cluster returns the cluster of [NewRegistry], or the deprecated fields that stand in for it.
func (r *Registry) cluster() part.Cluster {
	if r.delegate != nil {
		return r.delegate
	}
	return part.Operating(r.Operate, r.CatchUp)
}
