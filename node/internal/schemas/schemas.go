// Package schemas changes the schemas of a cluster through its log, and checks the events that this
// node receives against them.
//
// Only the receiving node checks an event. The state machine never does, so a new version of the
// validator can't make the copies differ.
package schemas

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/node/internal/part"
	"github.com/oncelog/oncelog/node/schema"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Registry has the schemas that this node has applied. Its methods may be called from any goroutine.
type Registry struct {
	Cluster part.Cluster
	Store   Store
	// Incomplete is set while a node that started empty hasn't caught up once. The cluster may have
	// schemas that the node hasn't copied yet.
	Incomplete atomic.Bool

	// current is nil while there are no schemas.
	current atomic.Pointer[set]
}

// Store finds the events that this node has applied. It is a [store.Store].
type Store interface {
	ConfirmRetry(e *oncelog.Event) (o store.Outcome, found bool, err error)
}

// set has the schemas at one point in the log. It never changes.
type set struct {
	byName map[string]*entry
	table  *schema.Table[*entry]
}

type entry struct {
	document []byte
	// compiled compiles the document at its first call, so that the state machine needn't wait.
	compiled func() (*schema.Schema, error)
}

// Replace replaces all schemas. Only the state machine calls it.
func (r *Registry) Replace(documents map[string][]byte) {
	if len(documents) == 0 {
		r.current.Store(nil)
		return
	}
	before, after := r.entries(), make(map[string]*entry)
	for name, document := range documents {
		e := before[name]
		if e == nil || !bytes.Equal(e.document, document) {
			e = &entry{document, sync.OnceValues(func() (*schema.Schema, error) { return schema.Compile(document) })}
		}
		after[name] = e
	}
	r.current.Store(&set{after, schema.NewTable(after)})
}

func (r *Registry) entries() map[string]*entry {
	if s := r.current.Load(); s != nil {
		return s.byName
	}
	return nil
}

// Lists reports whether a topic has a schema that names the field at a dotted path.
func (r *Registry) Lists(topic, path string) bool {
	current := r.current.Load()
	if current == nil {
		return false
	}
	e := current.table.Find(topic)
	if e == nil {
		return false
	}
	compiled, err := e.compiled()
	return err == nil && compiled.Lists(path)
}

// latest returns the entries after all changes that were acknowledged before the call.
func (r *Registry) latest(ctx context.Context) (map[string]*entry, error) {
	if err := r.Cluster.CatchUp(ctx); err != nil {
		return nil, err
	}
	return r.entries(), nil
}

// Schemas returns the schemas, sorted by topic.
func (r *Registry) Schemas(ctx context.Context) (all []oncelog.Schema, err error) {
	entries, err := r.latest(ctx)
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		all = append(all, oncelog.Schema{Topic: name, Document: bytes.Clone(entries[name].document)})
	}
	return all, err
}

// Schema returns the schema that was set for a topic or a prefix.
func (r *Registry) Schema(ctx context.Context, topic string) (oncelog.Schema, error) {
	entries, err := r.latest(ctx)
	if err != nil {
		return oncelog.Schema{}, err
	}
	if entries[topic] == nil {
		return oncelog.Schema{}, fmt.Errorf("%w: there is no schema for %q", oncelog.ErrNotFound, topic)
	}
	return oncelog.Schema{Topic: topic, Document: bytes.Clone(entries[topic].document)}, nil
}

// SetSchema adds or replaces a schema. It returns the names of the nodes that haven't applied the change.
func (r *Registry) SetSchema(ctx context.Context, s oncelog.Schema) (pending []string, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	if err := schema.Vet(s.Document); err != nil {
		return nil, err
	}
	return r.change(ctx, s)
}

// SchemaWarnings returns the places where a valid schema probably doesn't check what its author thinks.
func (*Registry) SchemaWarnings(document []byte) []oncelog.Warning { return schema.Warnings(document) }

// RemoveSchema removes a schema. It returns the names of the nodes that haven't applied the change.
func (r *Registry) RemoveSchema(ctx context.Context, topic string) (pending []string, err error) {
	if _, err := r.Schema(ctx, topic); err != nil {
		return nil, err
	}
	return r.change(ctx, oncelog.Schema{Topic: topic})
}

func (r *Registry) change(ctx context.Context, s oncelog.Schema) ([]string, error) {
	_, err := r.Cluster.Propose(ctx, raftfsm.NewSchema(s.Topic, s.Document))
	if errors.Is(err, raftfsm.ErrTooManySchemas) {
		return nil, fmt.Errorf("%w: %w: remove one, or use one schema for all topics with a prefix",
			oncelog.ErrRefused, err)
	}
	if err != nil {
		return nil, err
	}
	return r.Cluster.AwaitMembers(ctx), nil
}
