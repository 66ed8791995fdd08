package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// Snapshot returns immediately. Persist does the work.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.err != nil {
		return nil, f.err
	}
	return &localSnapshot{store: f.store, applied: f.store.Applied()}, nil
}

// localSnapshot is the node's own snapshot. It doesn't copy any data: the store already has the
// state, and Persist makes sure that it's on disk.
type localSnapshot struct {
	store   *store.Store
	applied store.RaftPosition
}

// Persist flushes the store. Only then may Raft truncate its log.
func (d *localSnapshot) Persist(sink raft.SnapshotSink) error {
	durable, err := d.store.Flush()
	if err != nil {
		return err
	}
	if durable.Index < d.applied.Index {
		return fmt.Errorf("flushed up to log index %d, not %d", durable.Index, d.applied.Index)
	}
	return sink.Close()
}

// Release does nothing.
func (d *localSnapshot) Release() {}

// errRestored is the error of Restore for a snapshot that didn't come from Snapshots.
var errRestored = errors.New("the snapshot to restore was not received by this node")

// Restore replaces the state with a snapshot that was received from the leader.
func (f *FSM) Restore(source io.ReadCloser) error {
	if w, ok := source.(raft.ReadCloserWrapper); ok {
		source = w.WrappedReadCloser()
	}
	received, ok := source.(*receivedSnapshot)
	if !ok {
		return errRestored
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return f.err
	}
	if received.meta.Index <= f.store.Applied().Index {
		// The log has overtaken the snapshot. Raft will send the entries after the snapshot again,
		// and ApplyBatch will skip them.
		return received.discard()
	}
	if err := f.swap(received.incoming); err != nil {
		f.err = fmt.Errorf("restore a snapshot: %w", err)
		f.fail(f.err)
		return f.err
	}
	f.restored.Add(1)
	f.show()
	if f.onConsumers != nil {
		f.onConsumers(nil)
	}
	return nil
}

// Restored returns how many snapshots have replaced the state since this node started.
func (f *FSM) Restored() uint64 { return f.restored.Load() }

func (f *FSM) swap(incoming *store.Incoming) error {
	if err := f.store.Swap(incoming); err != nil {
		return err
	}
	m, err := loadMachine(f.store)
	if err != nil {
		return err
	}
	m.departed = f.departed.with(f.configuration, m.configuration)
	m.mirror(f.store)
	m.tokensChanged, m.schemasChanged = true, true
	f.machine = *m
	f.assumeChange()
	f.tellTokens()
	f.tellSchemas()
	return nil
}

// Snapshots is Raft's snapshot store. Its only snapshot is the state that the store has on disk. So
// when a node starts, Raft continues after the last entry on disk, and never skips an entry that
// the state lacks.
type Snapshots struct {
	store *store.Store
	// Hold is called with the index of each copy of the store that is sent to a follower. The
	// returned function is called when the copy is no longer needed.
	Hold func(index uint64) (release func())
	// Take returns the verified copy of a position that was sent ahead of Raft's snapshot, or nil.
	Take func(store.RaftPosition) *store.Incoming
	// Running ends when the node stops, which cancels verifications.
	Running context.Context

	// mu guards received.
	mu sync.Mutex
	// received is a complete and verified snapshot from the leader that waits for Restore, or nil.
	received *receivedSnapshot
}

var _ raft.SnapshotStore = (*Snapshots)(nil)

// NewSnapshots returns the snapshots of a store.
func NewSnapshots(s *store.Store) *Snapshots {
	return &Snapshots{
		store:   s,
		Hold:    func(uint64) func() { return func() {} },
		Take:    func(store.RaftPosition) *store.Incoming { return nil },
		Running: context.Background(),
	}
}

// SentAhead is the whole body of a snapshot whose files the follower already has. It's a single byte, so it can't
// arrive in pieces, and no snapshot stream begins with it.
const SentAhead = "\x00"

// List returns the durable position of the store as the only snapshot.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	position, configuration, err := s.store.DurableMeta(metaConfiguration)
	if err != nil || position.Index == 0 {
		return nil, err
	}
	id := "durable-" + strconv.FormatUint(position.Index, 10)
	return []*raft.SnapshotMeta{snapshotMeta(id, position, configuration)}, nil
}

// Create starts a snapshot. Raft writes nothing to the node's own snapshot. It only writes when it
// receives a snapshot from the leader.
func (s *Snapshots) Create(
	_ raft.SnapshotVersion, index, term uint64, c raft.Configuration, configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	return &snapshotSink{snapshots: s, meta: raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax,
		ID:      fmt.Sprintf("received-%d-%d", term, index),
		Index:   index, Term: term,
		Configuration: c, ConfigurationIndex: configurationIndex,
	}}, nil
}

// Open returns a received snapshot for Restore. For any other id, it returns a new checkpoint of
// the store, which Raft sends to a follower. The checkpoint may be newer than the snapshot that
// List returned, so the metadata comes from the checkpoint.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.mu.Lock()
	if r := s.received; r != nil && r.meta.ID == id {
		s.received = nil
		s.mu.Unlock()
		return &r.meta, r, nil
	}
	s.mu.Unlock()
	if err := s.store.Damage(); err != nil {
		return nil, nil, fmt.Errorf("this node has no intact copy for a follower: %w", err)
	}
	checkpoint, err := s.store.Checkpoint()
	if err != nil {
		return nil, nil, fmt.Errorf("make a checkpoint for a follower: %w", err)
	}
	configuration, err := checkpoint.Meta(metaConfiguration)
	if err != nil {
		checkpoint.Verify(s.Running)
		return nil, nil, errors.Join(err, checkpoint.Close())
	}
	meta := snapshotMeta(id, checkpoint.RaftPosition(), configuration)
	meta.Size = checkpoint.Size()
	content := checkpoint.Reader()
	release := s.Hold(meta.Index)
	remove := sync.OnceValue(func() error {
		release()
		return errors.Join(content.Close(), checkpoint.Close())
	})
	return meta, &SentCopy{running: s.Running, content: content, checkpoint: checkpoint, close: remove}, nil
}

// setReceived keeps a received snapshot for Restore. It discards any earlier one.
func (s *Snapshots) setReceived(r *receivedSnapshot) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	if s.received != nil {
		err = s.received.discard()
	}
	s.received = r
	return err
}

func snapshotMeta(id string, p store.RaftPosition, configuration []byte) *raft.SnapshotMeta {
	c, configurationIndex := configurationEntry(configuration).decode()
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersionMax,
		ID:      id,
		Index:   p.Index, Term: p.Term,
		Configuration: c, ConfigurationIndex: configurationIndex,
	}
}

// SentCopy streams a checkpoint to a follower. It isn't safe for concurrent use.
type SentCopy struct {
	running    context.Context
	content    io.Reader
	checkpoint *store.Checkpoint
	close      func() error
	unreadable bool
}

// Checkpoint returns the checkpoint, which is valid until Close.
func (c *SentCopy) Checkpoint() *store.Checkpoint { return c.checkpoint }

// Read implements [io.Reader].
func (c *SentCopy) Read(p []byte) (int, error) {
	n, err := c.content.Read(p)
	c.unreadable = c.unreadable || err != nil && !errors.Is(err, io.EOF)
	return n, err
}

// Failed must be called before Close if the copy wasn't installed. If the reason suggests corrupted
// files, Failed reads the whole copy to find out whether they are this node's. See [store.Store.Damage].
func (c *SentCopy) Failed(reason error) {
	// Only the text of the follower's error crosses the network.
	if c.unreadable || strings.Contains(reason.Error(), oncelog.ErrCorrupt.Error()) {
		c.checkpoint.Verify(c.running)
	}
}

// Close removes the checkpoint. It can be called more than once.
func (c *SentCopy) Close() error { return c.close() }

// receivedSnapshot passes a received snapshot through Raft to Restore. Reading from it returns
// nothing, because Restore uses incoming.
type receivedSnapshot struct {
	meta raft.SnapshotMeta
	// incoming is nil if the store already had the snapshot's state.
	incoming *store.Incoming
}

func (r *receivedSnapshot) discard() error {
	if r.incoming == nil {
		return nil
	}
	return r.incoming.Discard()
}

func (*receivedSnapshot) Read([]byte) (int, error) { return 0, io.EOF }
func (*receivedSnapshot) Close() error             { return nil }

// snapshotSink receives a snapshot. It passes the bytes through a pipe to the store, which checks
// them as they arrive.
type snapshotSink struct {
	snapshots *Snapshots
	meta      raft.SnapshotMeta
	// pipe and done are nil until the first Write. They stay nil for the node's own snapshot.
	pipe *io.PipeWriter
	done chan error
	// isAhead is set if the body is [SentAhead].
	isAhead bool
	// incoming is set before done gets nil.
	incoming *store.Incoming
}

// ID returns the snapshot's id for Open.
func (k *snapshotSink) ID() string { return k.meta.ID }

// Write passes bytes of the leader's stream to the store.
func (k *snapshotSink) Write(p []byte) (int, error) {
	if k.pipe == nil && string(p) == SentAhead {
		k.isAhead = true
		return len(p), nil
	}
	if k.pipe == nil {
		r, w := io.Pipe()
		k.pipe = w
		k.done = make(chan error, 1)
		go func() {
			var err error
			k.incoming, err = k.snapshots.store.Receive(k.snapshots.Running, r)
			r.CloseWithError(err)
			k.done <- err
		}()
	}
	return k.pipe.Write(p)
}

// Close completes a snapshot. When it returns, a received snapshot is on disk and verified, and
// waits for Restore.
func (k *snapshotSink) Close() error {
	if k.pipe == nil && k.isAhead {
		return k.takeCopy()
	}
	if k.pipe == nil {
		return nil
	}
	if err := k.finish(io.EOF); err != nil {
		return err
	}
	if p := k.incoming.RaftPosition(); p.Index != k.meta.Index || p.Term != k.meta.Term {
		return errors.Join(
			fmt.Errorf("%w: the leader announced a snapshot of log index %d and sent one of %d",
				oncelog.ErrCorrupt, k.meta.Index, p.Index),
			k.incoming.Discard())
	}
	return k.snapshots.setReceived(&receivedSnapshot{meta: k.meta, incoming: k.incoming})
}

// takeCopy completes a snapshot whose files were sent ahead.
func (k *snapshotSink) takeCopy() error {
	// A leader that has missed the response repeats its request. Restore then needs no files.
	if k.meta.Index <= k.snapshots.store.Applied().Index {
		return k.snapshots.setReceived(&receivedSnapshot{meta: k.meta})
	}
	incoming := k.snapshots.Take(store.RaftPosition{Index: k.meta.Index, Term: k.meta.Term})
	if incoming == nil {
		return fmt.Errorf("this node has no verified copy of log index %d", k.meta.Index)
	}
	return k.snapshots.setReceived(&receivedSnapshot{meta: k.meta, incoming: incoming})
}

// Cancel aborts an incomplete snapshot and removes its files.
func (k *snapshotSink) Cancel() error {
	if k.pipe == nil {
		return nil
	}
	if err := k.finish(context.Canceled); err != nil {
		return nil
	}
	return k.incoming.Discard()
}

func (k *snapshotSink) finish(reason error) error {
	k.pipe.CloseWithError(reason)
	k.pipe = nil
	return <-k.done
}
