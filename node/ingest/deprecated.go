package ingest

import (
	"context"

	"github.com/oncelog/oncelog/raftfsm"
)

// Ask calls [Proposer.Propose].
//
// Deprecated: Use Propose.
func (p *Proposer) Ask(ctx context.Context, operations ...raftfsm.Operation) (result uint64, err error) {
	return p.Propose(ctx, operations...)
}
