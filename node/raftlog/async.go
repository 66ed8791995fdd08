package raftlog

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/internal/invariant"
)

// Async lets a leader write entries to its disk while it sends them to the followers (Ongaro,
// "Consensus: Bridging Theory and Practice", section 10.2.1). It sits between Raft and its log. On
// a leader, StoreLogs returns immediately, and Raft sends the entries from its cache.
//
// Raft then counts the entries as written, which is too early. Two rules make this safe:
//
//   - If committing an entry requires another voter's response, Raft's transport holds back that
//     response until WaitFor confirms that this node has written the entry.
//   - If no other voter is required, StoreLogs waits for the disk. It also waits for a membership
//     change, which could make this node the only voter.
//
// All other methods wait for the write in progress, and only one write runs at a time. So nobody
// learns of an entry that isn't on disk.
//
// Letting the state machine wait instead of the transport would be simpler. But then Raft's commit
// index, which reads rely on and which followers receive, would be ahead of the disks.
type Async struct {
	raft.LogStore
	// othersCommit reports whether this node leads and needs another voter to commit entries. It is
	// nil until Start.
	othersCommit atomic.Pointer[func() bool]

	// mu guards last.
	mu sync.Mutex
	// last is the newest write that StoreLogs didn't wait for, or nil before the first one.
	// Invariant: all earlier writes are done.
	last *write
}

var _ raft.MonotonicLogStore = (*Async)(nil)

// write is a write of the entries starting with first. err may be read once done is closed.
type write struct {
	first uint64
	done  chan struct{}
	err   error
}

// NewAsync returns a log that waits for each write until Start is called.
func NewAsync(l raft.LogStore) *Async { return &Async{LogStore: l} }

// Start lets StoreLogs return before the entries are on disk whenever othersCommit returns true,
// which means that this node leads and needs another voter to commit entries.
func (a *Async) Start(othersCommit func() bool) { a.othersCommit.Store(&othersCommit) }

// Wait returns when all entries are on disk, or with the error of a failed write. After a failed
// write, Wait always returns that error, and Async stores nothing more, because the log would have
// a gap.
func (a *Async) Wait() error {
	a.mu.Lock()
	last := a.last
	a.mu.Unlock()
	if last == nil {
		return nil
	}
	<-last.done
	return last.err
}

// WaitFor is like Wait, but only for the entries up to index.
func (a *Async) WaitFor(index uint64) error {
	a.mu.Lock()
	// Earlier writes are done, so a response about their entries doesn't wait for the newest write.
	onDisk := a.last == nil || index < a.last.first
	a.mu.Unlock()
	if onDisk {
		return nil
	}
	return a.Wait()
}

// StoreLog implements raft.LogStore.
func (a *Async) StoreLog(log *raft.Log) error { return a.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore. Raft calls it from one goroutine only.
func (a *Async) StoreLogs(logs []*raft.Log) error {
	// If this write overtook the previous one, or followed a failed one, the log could have a gap.
	if err := a.Wait(); err != nil {
		return err
	}
	if !a.mayReturnEarly(logs) {
		return a.LogStore.StoreLogs(logs)
	}
	w := a.begin(logs)
	go func() {
		defer close(w.done)
		w.err = a.LogStore.StoreLogs(logs)
	}()
	return nil
}

// mayReturnEarly reports whether committing the entries needs another voter's response, which the
// transport can hold back until they are on disk.
func (a *Async) mayReturnEarly(logs []*raft.Log) bool {
	for _, log := range logs {
		// The new configuration may make this node the only voter, and othersCommit doesn't know it
		// yet.
		if log.Type == raft.LogConfiguration {
			return false
		}
	}
	othersCommit := a.othersCommit.Load()
	return othersCommit != nil && len(logs) > 0 && (*othersCommit)()
}

// begin registers the write of these entries as the newest one.
func (a *Async) begin(logs []*raft.Log) *write {
	w := &write{first: logs[0].Index, done: make(chan struct{})}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.checkBegin(logs)
	a.last = w
	return w
}

// checkBegin panics, in test builds, if Raft violates the assumptions of Async: calls to StoreLogs
// don't overlap, and each contains entries in order. The caller must hold mu.
func (a *Async) checkBegin(logs []*raft.Log) {
	if !invariant.Enabled {
		return
	}
	if a.last != nil {
		select {
		case <-a.last.done:
		default:
			panic("async: a write begins while another one is under way")
		}
	}
	for i, log := range logs {
		if log.Index != logs[0].Index+uint64(i) {
			panic(fmt.Sprintf("async: entry %d is written as number %d after entry %d", log.Index, i, logs[0].Index))
		}
	}
}

// GetLog implements raft.LogStore.
func (a *Async) GetLog(index uint64, log *raft.Log) error {
	if err := a.WaitFor(index); err != nil {
		return err
	}
	return a.LogStore.GetLog(index, log)
}

// FirstIndex implements raft.LogStore.
func (a *Async) FirstIndex() (uint64, error) {
	if err := a.Wait(); err != nil {
		return 0, err
	}
	return a.LogStore.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (a *Async) LastIndex() (uint64, error) {
	if err := a.Wait(); err != nil {
		return 0, err
	}
	return a.LogStore.LastIndex()
}

// DeleteRange implements raft.LogStore.
func (a *Async) DeleteRange(from, to uint64) error {
	if err := a.Wait(); err != nil {
		return err
	}
	return a.LogStore.DeleteRange(from, to)
}

// IsMonotonic implements raft.MonotonicLogStore.
func (a *Async) IsMonotonic() bool {
	monotonic, ok := a.LogStore.(raft.MonotonicLogStore)
	return ok && monotonic.IsMonotonic()
}
