package raftlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/internal/invariant"
	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	// snapshotRetry is the pause after a failed snapshot.
	snapshotRetry = time.Second
	// marksPerSnapshot is the number of marks per snapshotBytes of log.
	marksPerSnapshot = 32
	// backlogSnapshots bounds how much of a follower's log can be committed but not yet in a
	// finished snapshot, in units of snapshotBytes. Two are normal: one is being flushed while the
	// other fills up.
	backlogSnapshots = 4
	// snapshotEntries is how many entries can be applied before the store is flushed, however small
	// they are.
	snapshotEntries = 1 << 16
)

// Truncation decides when to take a snapshot and how much of the log to keep afterwards, based on
// the log's size in bytes. Raft would decide by the number of entries, but an entry's size ranges
// from 100 bytes to a megabyte.
type Truncation struct {
	// Log is the log that Raft uses, which Run then truncates itself. If it's nil, Raft does that. Raft counts
	// back from the log's end when the snapshot is complete, so under load, it drops entries that were to stay.
	Log raft.LogStore

	// After applying snapshotBytes, the node flushes the store and truncates the log. About
	// trailingBytes of the log remain for followers that are slightly behind.
	snapshotBytes, trailingBytes int64
	// due contains a value when a snapshot is due, and released when entries can be dropped without one.
	due, released chan struct{}

	// mu guards the fields below.
	mu sync.Mutex
	// The counters are in bytes of log entries.
	//
	// Invariant: snapshot <= applied, covered <= applied, applied <= total.
	total    int64 // in the log at the start, plus everything appended since
	applied  int64 // the part of total that the store has applied
	snapshot int64 // the value of applied when the last snapshot began
	covered  int64 // the value of applied when the last finished snapshot began, or at the start
	// index is the last applied entry's index. begun is the value of index when the last snapshot
	// began.
	index, begun uint64
	// marks map entries to the value of total after them. There is about one mark per
	// snapshotBytes/marksPerSnapshot bytes.
	//
	// Invariant: index grows from mark to mark, and total never decreases.
	marks []mark
	// moved is closed when covered grows, and replaced.
	moved chan struct{}
	// last is the index of the log's last entry. The log may drop the entries up to cut, unless they are kept,
	// and has dropped those up to dropped.
	last, cut, dropped uint64
	// keepFrom is what Keep has set.
	keepFrom uint64
	// holds keep entries for followers that are receiving a copy of the store.
	holds map[*hold]bool
}

// mark records the log's total size up to an entry. Marks convert between indexes and bytes, without a
// record for each entry.
type mark struct {
	index uint64
	total int64
}

// NewTruncation returns a Truncation for an empty log.
func NewTruncation(snapshotBytes, trailingBytes int64) *Truncation {
	return &Truncation{
		snapshotBytes: snapshotBytes, trailingBytes: trailingBytes,
		due: make(chan struct{}, 1), moved: make(chan struct{}), holds: make(map[*hold]bool),
		released: make(chan struct{}, 1), keepFrom: math.MaxUint64,
	}
}

// Append counts a stored entry. Entries that it replaces still count toward the total. An entry
// without data gets no mark, because it is Raft's own, and the store never reports it as applied.
func (r *Truncation) Append(index uint64, size int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.total += int64(size)
	r.last = index
	// An index repeats when a new leader replaces the end of the log. The marks must keep in order.
	for n := len(r.marks); n > 0 && r.marks[n-1].index >= index; n-- {
		r.marks = r.marks[:n-1]
	}
	if n := len(r.marks); size > 0 && (n == 0 || r.total-r.marks[n-1].total >= r.snapshotBytes/marksPerSnapshot) {
		r.marks = append(r.marks, mark{index, r.total})
	}
	r.check()
}

// Advance records that the store has applied the entries up to index. It requests a snapshot if
// enough was applied since the last one. Entries that were only appended don't count, because a
// snapshot couldn't remove them from the log.
func (r *Truncation) Advance(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// upTo returns 0 for an index before the first mark, and the counters must not go back.
	r.applied = max(r.applied, r.upTo(index))
	r.index = max(r.index, index)
	if r.applied-r.snapshot >= r.snapshotBytes || r.index-r.begun >= snapshotEntries {
		r.requestSnapshot()
	}
	r.check()
}

// check panics, in test builds, if an invariant of r is broken. The caller must hold mu.
func (r *Truncation) check() {
	if !invariant.Enabled {
		return
	}
	if r.snapshot > r.applied || r.covered > r.applied || r.applied > r.total {
		panic(fmt.Sprintf("truncation: snapshot %d, covered %d, applied %d, total %d",
			r.snapshot, r.covered, r.applied, r.total))
	}
	// A long log has many marks, but new ones only appear at the end.
	if n := len(r.marks); n > 1 {
		if before, m := r.marks[n-2], r.marks[n-1]; before.index >= m.index || before.total > m.total {
			panic(fmt.Sprintf("truncation: mark %+v is followed by %+v", before, m))
		}
	}
}

// upTo returns the total at the last mark that isn't after index. The caller must hold mu.
func (r *Truncation) upTo(index uint64) int64 {
	for _, m := range slices.Backward(r.marks) {
		if m.index <= index {
			return m.total
		}
	}
	return 0
}

// Full reports whether too many of a follower's entries up to committed aren't in a finished
// snapshot yet. The channel is closed when the next snapshot is finished. There is always a next
// one, because all committed entries get applied, which makes a snapshot due.
func (r *Truncation) Full(committed uint64) (bool, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.upTo(committed)-r.covered > backlogSnapshots*r.snapshotBytes, r.moved
}

// Seed counts the entries that are in the log at the start. The store already has the entries up to
// applied on disk.
func (r *Truncation) Seed(log raft.LogStore, applied uint64) error {
	first, err := log.FirstIndex()
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil || last == 0 {
		return err
	}
	sizes, err := spansOf(log, first, last)
	if err != nil {
		return err
	}
	for _, s := range sizes {
		r.Append(s.through, s.bytes)
	}
	// Otherwise, all entries since the cluster's first one would count toward snapshotEntries.
	r.begun = applied
	r.Advance(applied)
	r.mu.Lock()
	defer r.mu.Unlock()
	// What the store has on disk isn't a backlog, and must not make the leader wait (see Full).
	r.covered = r.applied
	r.dropped = first - 1
	if last-first >= snapshotEntries { // small entries that were kept for a member may no longer be needed
		r.requestSnapshot()
	}
	return nil
}

// requestSnapshot wakes Run. It never blocks, because one snapshot serves all waiting requests.
func (r *Truncation) requestSnapshot() {
	select {
	case r.due <- struct{}{}:
	default:
	}
}

// begin records that a snapshot begins. It returns the last entry that the snapshot makes unnecessary. That
// leaves about trailingBytes in the log, but no more than limit entries.
func (r *Truncation) begin(limit uint64) (cut uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.snapshot, r.begun = r.applied, r.index
	r.check()
	cut = r.last - min(r.last, limit)
	for _, m := range slices.Backward(r.marks) {
		if r.total-m.total >= r.trailingBytes {
			cut = max(cut, m.index)
			break
		}
	}
	// Only applied entries are in the snapshot. Raft continues a log from its last entry, so that one stays.
	return min(cut, r.index, max(r.last, 1)-1)
}

// finish records that the snapshot is on disk.
func (r *Truncation) finish(cut uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut = max(r.cut, cut)
	r.covered = r.snapshot
	close(r.moved)
	r.moved = make(chan struct{})
}

// Run takes a snapshot whenever one is due, and truncates the log, until ctx ends. It leaves at most trailing
// entries in the log, unless Keep or Hold needs more.
func (r *Truncation) Run(ctx context.Context, group *raft.Raft, trailing uint64, logger *slog.Logger) {
	for {
		var err error
		select {
		case <-r.due:
			err = r.take(group, trailing)
		case <-r.released:
		case <-ctx.Done():
			return
		}
		if r.Log != nil {
			err = errors.Join(err, r.drop(ctx, r.Log))
		}
		if err == nil || errors.Is(err, raft.ErrRaftShutdown) {
			continue
		}
		logger.Warn("the log could not be truncated; it will be tried again", "error", err)
		if !sleep.For(ctx, snapshotRetry) {
			return
		}
		// New entries can't be relied on to trigger the retry, because a full follower accepts none.
		r.requestSnapshot()
	}
}

// take takes a snapshot.
func (r *Truncation) take(group *raft.Raft, trailing uint64) error {
	cut := r.begin(trailing)
	if r.Log == nil {
		if err := r.leaveToRaft(group, cut); err != nil {
			return err
		}
	}
	// There is nothing new if no entry was applied since the start. The store is on disk then, too.
	if err := group.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	r.finish(cut)
	return nil
}

// leaveToRaft makes Raft truncate the log after its next snapshot.
func (r *Truncation) leaveToRaft(group *raft.Raft, cut uint64) error {
	r.mu.Lock()
	r.cut = max(r.cut, cut)
	through := r.droppable()
	r.mu.Unlock()
	r.noteDropped(through)
	last, c := group.LastIndex(), group.ReloadableConfig()
	c.TrailingLogs = last - min(last, through)
	return group.ReloadConfig(c)
}
