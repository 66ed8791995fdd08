package raftfsm

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// BatchResult is the result of one batch.
type BatchResult struct {
	// Outcomes contains one outcome per event, in order.
	Outcomes []store.Outcome
	// Err is the reason why the batch wasn't applied: ErrSessionExpired, ErrNotMember, or an error
	// for which IsRejection returns true. Otherwise, it's nil.
	Err error
}

// FSM is the state machine. Raft calls ApplyBatch, Snapshot and Restore from a single goroutine.
// All other methods are safe for concurrent use.
type FSM struct {
	store *store.Store
	// fail stops the node. Its argument is the reason.
	fail func(error)

	// restored counts the snapshots that have replaced the state.
	restored atomic.Uint64

	// shown is the machine at the applied index, for all other goroutines. They can read it without
	// waiting for mu, which is held while the store writes to the disk.
	shown atomic.Pointer[view]

	// mu guards the fields below. It's held while the store writes, which can take a long time.
	mu sync.RWMutex
	machine
	// lastChangeForChecks is what [FSM.LastChangeForChecks] returns, and facts is the state at that index.
	lastChangeForChecks uint64
	facts               checkedFacts
	// onTokens is set by OnTokens.
	onTokens func(map[uint32][]byte)
	// onSchemas is set by OnSchemas.
	onSchemas func(map[string][]byte)
	// onConsumers is set by OnConsumers.
	onConsumers func(names []string)
	// err is the error that stopped the state machine. Nothing is applied after it.
	err error
}

var _ raft.BatchingFSM = (*FSM)(nil)

// New returns the state machine for the state in s. It calls fail when the node must stop. fail
// must not block, and must not call the FSM.
func New(s *store.Store, fail func(error)) (*FSM, error) {
	m, err := loadMachine(s)
	if err != nil {
		return nil, err
	}
	m.mirror(s)
	f := &FSM{store: s, fail: fail, machine: *m}
	f.assumeChange()
	f.show()
	return f, nil
}

// ApplyBatch applies entries in order. The response to a command with batches is a []BatchResult.
// The response to other entries, and to entries that were applied before, is nil. If the state
// machine has stopped, every response is the error that stopped it.
func (f *FSM) ApplyBatch(logs []*raft.Log) []any {
	f.mu.Lock()
	defer f.mu.Unlock()
	responses := make([]any, len(logs))
	if f.err == nil {
		if err := f.apply(logs, responses); err != nil {
			f.err = err
			f.fail(err)
		}
	}
	if f.err != nil {
		for i := range responses {
			responses[i] = f.err
		}
		return responses
	}
	f.tellTokens()
	f.tellSchemas()
	f.show()
	f.tellConsumers()
	return responses
}

// Apply applies one entry, like ApplyBatch.
func (f *FSM) Apply(log *raft.Log) any { return f.ApplyBatch([]*raft.Log{log})[0] }

// apply applies entries, in as few transactions as possible.
func (f *FSM) apply(logs []*raft.Log, responses []any) error {
	logs, responses = f.skipApplied(logs, responses)
	for len(logs) > 0 {
		lastPurge := f.erasures.Index
		steps, n, err := f.decodeTransaction(logs, responses)
		if err != nil {
			return err
		}
		if len(steps) > 0 {
			steps[0].LastPurge = lastPurge
		}
		if err := f.commit(logs[n-1], steps); err != nil {
			return err
		}
		logs, responses = logs[n:], responses[n:]
	}
	return nil
}

// decodeTransaction decodes the first n entries, which form one transaction, and returns their steps.
func (f *FSM) decodeTransaction(logs []*raft.Log, responses []any) (steps []store.Step, n int, err error) {
	bytes := 0
	for i, log := range logs {
		before := len(steps)
		if steps, responses[i], err = f.decode(steps, log); err != nil {
			return nil, 0, fmt.Errorf("log entry %d: %w", log.Index, err)
		}
		bytes += len(log.Data)
		// A state hash describes the state at its entry, which the nodes compare.
		if store.HasStateHash(log.Index) || f.endsForMeters(steps[before:], bytes) || endsForEras(steps) {
			return steps, i + 1, nil
		}
	}
	return steps, len(logs), nil
}

// commit writes the changes of a transaction that ends with the entry last.
func (f *FSM) commit(last *raft.Log, steps []store.Step) error {
	position := store.RaftPosition{Index: last.Index, Term: last.Term}
	if err := f.store.Write(position, steps, f.save); err != nil {
		return err
	}
	f.checkVersion(f.store)
	f.noteFacts(last.Index, steps)
	if !f.schemasChanged && !slices.ContainsFunc(steps, createsBalance) {
		return nil
	}
	// After a crash, a node takes events before it has replayed its log. It must know the schemas
	// then, and which events are grants.
	_, err := f.store.Flush()
	return err
}

// skipApplied drops the entries that the store has already applied. After a restart, Raft replays
// the log from the last snapshot.
func (f *FSM) skipApplied(logs []*raft.Log, responses []any) ([]*raft.Log, []any) {
	applied := f.store.Applied().Index
	for len(logs) > 0 && logs[0].Index <= applied {
		logs, responses = logs[1:], responses[1:]
	}
	return logs, responses
}

// decode decodes an entry and appends what the store must do for it to steps. It returns the
// response to the entry. The store fills in the outcomes of the events.
func (f *FSM) decode(steps []store.Step, log *raft.Log) ([]store.Step, any, error) {
	if log.Type == raft.LogConfiguration {
		f.setConfiguration(log)
		return steps, nil, nil
	}
	c, err := Decode(log.Data)
	if err != nil {
		return steps, nil, err
	}
	if c.Kind == KindOpen {
		steps, err = f.appendOpenStep(steps, c.Cluster)
		return steps, nil, err
	}
	f.advanceTo(log.Index, &c)
	at := entryStart{tick: f.consumers.Tick, keyRule: f.keyRule()}
	if HasTick(log.Data) && f.uses(KindHolds) {
		steps = append(steps, store.Step{Tick: at.tick, Expire: true})
	}
	results := make([]BatchResult, len(c.Batches))
	for i := range c.Batches {
		steps = f.decodeBatch(steps, at, &c.Batches[i], &results[i])
	}
	return f.appendEraStep(steps), results, nil
}

// entryStart is the state before an entry's first batch. It applies to all its batches, whatever their operations change.
type entryStart struct {
	// tick is the log's own time. Nodes divide the log into transactions differently, so holds only go by the time
	// in the entries. FSM.Tick won't do: it includes the timeline, which not all nodes have.
	tick    uint64
	keyRule func(topic string) oncelog.RetentionRule
}

// decodeBatch appends the step for one batch of the current entry.
func (f *FSM) decodeBatch(steps []store.Step, at entryStart, b *Batch, result *BatchResult) []store.Step {
	status := f.register(b)
	if isKinds(b) { // this batch belongs to no member, so it would be rejected
		f.setKinds(b)
		return steps
	}
	if status.rejected != nil {
		result.Err = status.rejected
		return append(steps, store.Step{Index: f.index, Refused: b.Events > 0})
	}
	switch {
	case b.hasEvents():
		return append(steps, f.eventsStep(at, b, status, result))
	case b.Operations != nil:
		return append(steps, f.operationsStep(at, b, status, result, steps))
	default:
		return append(steps, f.holdsStep(at, b, result))
	}
}

// eventsStep returns the step that stores a batch's new events, and drops its duplicates.
func (f *FSM) eventsStep(at entryStart, b *Batch, status batchStatus, result *BatchResult) store.Step {
	return store.Step{
		Index: f.index, Records: b.Records, ProcessedAt: f.clock, Outcomes: &result.Outcomes,
		Repeated: status.repeated, IDs: status.ids,
		Limits: b.Limits, Rule: at.keyRule, Stamp: f.stamp,
	}
}

// operationsStep applies a batch's operations to the machine, and returns the store's part of them. earlier has the
// transaction's steps so far.
func (f *FSM) operationsStep(at entryStart, b *Batch, status batchStatus, result *BatchResult, earlier []store.Step) store.Step {
	// Nodes divide the log into transactions differently, so the store alone could give different answers.
	hasTopic := func(name string) bool { return f.store.HasTopicAfter(earlier, name) }
	var step store.Step
	*result, step = f.operateOnce(b.Operations, status, hasTopic)
	step.Rule = at.keyRule // thresholds can create a topic
	f.noteOperations(f.index, b.Operations)
	return step
}

// holdsStep returns the step that decides a batch's holds and releases.
func (f *FSM) holdsStep(at entryStart, b *Batch, result *BatchResult) store.Step {
	step := store.Step{
		Index: f.index, Records: b.Records, Limits: b.Limits, Holds: b.Holds, Tick: at.tick, Outcomes: &result.Outcomes,
	}
	f.raiseVersion(KindHolds, &step)
	return step
}

// appendOpenStep applies a leader's first command. If the log continues another one, a step records where that one ended.
func (f *FSM) appendOpenStep(steps []store.Step, cluster uuid.UUID) ([]store.Step, error) {
	parent, err := f.open(cluster)
	if err != nil || parent == uuid.Nil {
		return steps, err
	}
	return append(steps, store.Step{Before: func(last uint64) { f.ancestors = f.ancestors.with(parent, last) }}), nil
}

// advanceTo makes an entry the current one, and moves the machine's clocks to its command's times.
func (f *FSM) advanceTo(index uint64, c *Command) {
	f.index = index
	f.stamp = c.ProcessedAt
	f.clock = max(f.clock, c.ProcessedAt)
	if c.Tick > f.consumers.Tick {
		f.consumers = f.consumers.Advance(c.Tick)
		f.change(metaConsumerClock, f.consumers.EncodeClock())
	}
}

// Digest is a hash of the whole state. Nodes with the same applied index have the same digest.
type Digest [sha256.Size]byte

// String returns the digest in the API's format.
func (d Digest) String() string { return "sha256:" + hex.EncodeToString(d[:]) }

// view is a copy of the machine that other goroutines can read without holding mu. They must not
// read its sessions, which the state machine continues to modify. Instead, encoded contains the
// sessions as they were at the position applied. All other fields are never modified.
type view struct {
	machine
	encoded             []byte
	applied             store.RaftPosition
	lastChangeForChecks uint64
	// replaced is closed when the next view is shown.
	replaced chan struct{}
}

// show publishes the current state to other goroutines. The caller must hold mu, unless it's New.
func (f *FSM) show() {
	v := &view{
		machine: f.machine, encoded: f.encode(), applied: f.store.Applied(), lastChangeForChecks: f.lastChangeForChecks,
		replaced: make(chan struct{}),
	}
	if before := f.shown.Swap(v); before != nil {
		close(before.replaced)
	}
}

// State returns the state of the store and the digest of the whole state, both at the same applied
// index.
func (f *FSM) State() (store.State, Digest) {
	s := f.store.State()
	v := f.shown.Load()
	if s.Applied != v.applied {
		// Entries were applied between the two reads. That can't happen while mu is held.
		f.mu.RLock()
		s = f.store.State()
		v = f.shown.Load()
		f.mu.RUnlock() // before the digest, which can take long
	}
	return s, digestOf(s, v.encoded, &v.machine)
}

// Cluster returns the id of the cluster that the log belongs to, or uuid.Nil if no leader's first
// command has been applied yet.
func (f *FSM) Cluster() uuid.UUID { return f.shown.Load().cluster }

// ProcessedAt returns the latest time that a leader has stamped on an applied entry. The store has all events
// with an earlier processed_at.
func (f *FSM) ProcessedAt() time.Time { return time.Unix(0, f.shown.Load().clock) }

// Configuration returns the Raft configuration at the applied index.
func (f *FSM) Configuration() raft.Configuration {
	c, _ := f.ConfigurationEntry()
	return c
}

// ConfigurationEntry returns the Raft configuration at the applied index, and the index of its
// entry. Before the first configuration, the index is 0.
func (f *FSM) ConfigurationEntry() (c raft.Configuration, index uint64) {
	return f.shown.Load().configuration.decode()
}

// Departed returns the latest matching server out of the last 64 that were removed from the
// configuration since this node started. The argument reports whether a server matches.
func (f *FSM) Departed(is func(raft.Server) bool) (raft.Server, bool) {
	for _, s := range slices.Backward(f.shown.Load().departed) {
		if is(s) {
			return s, true
		}
	}
	return raft.Server{}, false
}

// corruptMeta returns the error for metadata that can't be decoded.
func corruptMeta(name string, err error) error {
	return fmt.Errorf("%w: metadata %q: %w", oncelog.ErrCorrupt, name, err)
}

// Applied returns the position of the last entry that the results of the other methods include, and
// a channel that is closed when more entries have been applied. The store may already contain later
// entries, usually for a moment, but much longer while a snapshot replaces the state.
func (f *FSM) Applied() (at store.RaftPosition, next <-chan struct{}) {
	v := f.shown.Load()
	return v.applied, v.replaced
}

// WaitApplied waits until the entry at index is applied. If ctx ends before that, it returns ctx's
// error.
func (f *FSM) WaitApplied(ctx context.Context, index uint64) error {
	return f.Wait(ctx, func() bool { return f.shown.Load().applied.Index >= index })
}

// Wait is WaitApplied for any other condition. It checks the condition again after each change.
func (f *FSM) Wait(ctx context.Context, isMet func() bool) error {
	for {
		_, next := f.Applied()
		if isMet() {
			return nil
		}
		select {
		case <-next:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
