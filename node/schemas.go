package node

import (
	"context"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/schemas"
	"github.com/oncelog/oncelog/node/rpc"
)

// watchSchemas keeps the registry up to date with the schemas that this node has applied.
func (n *Node) watchSchemas() {
	n.schemas = schemas.Registry{Cluster: n.asCluster(), Store: n.group.Store}
	n.group.FSM.OnSchemas(n.schemas.Replace)
	if n.group.Store.Applied().Index > 0 {
		return
	}
	// Catch up in the background too, so that the first publication needn't.
	n.schemas.Incomplete.Store(true)
	ctx, cancel := context.WithCancel(context.Background())
	var learning sync.WaitGroup
	learning.Go(func() { n.learnSchemas(ctx) })
	n.undo = append(n.undo, func() error {
		cancel()
		learning.Wait()
		return nil
	})
}

// learnSchemas tries to catch up with the leader until that succeeds or ctx ends.
func (n *Node) learnSchemas(ctx context.Context) {
	for ctx.Err() == nil {
		if err := n.group.CatchUp(ctx); err == nil {
			break
		}
		select {
		case <-time.After(rpc.RetryPause):
		case <-ctx.Done():
		}
	}
	n.schemas.Incomplete.Store(ctx.Err() != nil)
}

// checkSchemas returns an error if new events don't match their schemas.
//
// The state machine stores schemas, but never validates. So a new version of the validator can't make the copies differ.
func (n *Node) checkSchemas(ctx context.Context, events []oncelog.Event) error {
	if n.schemas.Incomplete.Load() {
		if err := n.takesEvents(); err != nil {
			return err // catching up would hide this reason
		}
	}
	return n.schemas.Check(ctx, events)
}
