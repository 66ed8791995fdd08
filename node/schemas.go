package node

import (
	"context"
	"sync"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/schemas"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/node/schema"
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

// Schemas returns all schemas, sorted by topic. Like the other methods for schemas, it returns an
// [oncelog.ErrNotReady] while a node runs a version without them.
func (s service) Schemas(ctx context.Context) ([]oncelog.Schema, error) { return s.schemas.All(ctx) }

// Schema returns the schema that was set for a topic, or for a prefix followed by *. The error is an
// [oncelog.ErrNotFound] if there is none.
func (s service) Schema(ctx context.Context, topic string) (oncelog.Schema, error) {
	return s.schemas.Get(ctx, topic)
}

// SetSchema adds or replaces a schema. It returns the names of the nodes that haven't applied the
// change within 3 s. The error is an [oncelog.ErrInvalid] if the schema is invalid, and an
// [oncelog.ErrRefused] if there are already [oncelog.MaxSchemas].
func (s service) SetSchema(ctx context.Context, schema oncelog.Schema) (pending []string, err error) {
	return s.schemas.Set(ctx, schema)
}

// SchemaWarnings returns the places where a valid schema probably doesn't check what its author thinks,
// such as a misspelled keyword.
func (service) SchemaWarnings(document []byte) []oncelog.Warning { return schema.Warnings(document) }

// RemoveSchema removes a schema. It returns the names of the nodes that haven't applied the change
// within 3 s. The error is an [oncelog.ErrNotFound] if there is no such schema.
func (s service) RemoveSchema(ctx context.Context, topic string) (pending []string, err error) {
	return s.schemas.Remove(ctx, topic)
}
