package journal

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Store keeps a Raft log, with the term and the vote. Each write is atomic, and is on disk when it returns.
type Store interface {
	raft.LogStore
	raft.StableStore
	Close() error
}

// Journal is a Store that writes small entries to a file first, and moves them to another Store in bulk. It
// only uses a file while [Journal.Run] has given it one. It keeps the entries that it's given until they
// have moved, so callers must not change them.
type Journal struct {
	// Store has the older entries, the term and the vote.
	Store
	config Config
	// halfFull wakes Run before its time.
	halfFull chan struct{}

	// writeMu is held during each change to the end of the log, and guards the fields down to abandoned. The
	// order of the locks is writeMu, moveMu, mu.
	writeMu diskLock
	// ring is nil without a file. drained is closed when the file is removed.
	ring    *ring
	drained chan struct{}
	// last is the index of the last entry that was written, or 0 if the log may end elsewhere.
	last uint64
	// hasLeftover means that a crash has left a file or a generation, which isn't drained yet.
	hasLeftover bool
	// abandoned is set by Abandon.
	abandoned bool

	// moveMu is held while entries move to the store.
	moveMu diskLock

	// mu guards the fields below. It's never held while waiting for a disk, so readers don't wait for writers.
	mu sync.Mutex
	// pending are the entries that only the file has, and used is the number of their pages.
	//
	// Invariant: they continue the store's entries. So the store isn't empty while there are any.
	pending []*raft.Log
	used    uint64
	// err is set if an error has left the state of the disk unknown. The journal then changes nothing more, and
	// leaves its file to the next start.
	err error
}

// maxRecordPages is the size of the largest record. For a larger write, a second sync costs less than writing
// everything twice.
const maxRecordPages = 32

// largestRecord is maxRecordPages, or less in a test's small file.
func (l layout) largestRecord() uint64 { return min(maxRecordPages, l.pages/2) }

// StoreLog implements raft.LogStore.
func (j *Journal) StoreLog(entry *raft.Log) error { return j.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (j *Journal) StoreLogs(entries []*raft.Log) error {
	if len(entries) == 0 {
		return nil
	}
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	if err := j.failure(); err != nil {
		return err
	}
	if err := j.write(entries); err != nil {
		return err
	}
	j.last = entries[len(entries)-1].Index
	return nil
}

// write stores entries in the file or in the store. The caller must hold writeMu.
func (j *Journal) write(entries []*raft.Log) error {
	pages := extent{length: bodyLength(entries)}.pages()
	switch {
	case j.ring == nil:
		return j.bypass(entries)
	case j.last == 0:
		// A replay continues from the store's last entry, so the store must have one.
		return j.move(entries)
	case entries[0].Index != j.last+1:
		// Raft never does this, and a replay couldn't follow it.
		return j.bypass(entries)
	case pages > j.ring.largestRecord():
		return j.move(entries)
	}
	return j.append(entries, pages)
}

// bypass drains any file, and writes entries to the store. The caller must hold writeMu.
func (j *Journal) bypass(entries []*raft.Log) error {
	if err := j.drain(); err != nil {
		return err
	}
	return j.Store.StoreLogs(entries)
}

// append writes entries to the file, as a record of some pages. The caller must hold writeMu.
func (j *Journal) append(entries []*raft.Log, pages uint64) error {
	// If the store doesn't keep up, writers wait for it.
	if _, used := j.peek(); used+pages > j.ring.pages {
		if err := j.move(nil); err != nil {
			return err
		}
	}
	if err := j.ring.append(entries); err != nil {
		// The record may be on disk, so nothing else may take its indexes, and the store must keep expecting the file.
		j.fail(err)
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.pending = append(j.pending, entries...)
	j.used += pages
	// The other half takes the new records during the move.
	if half := j.ring.pages / 2; j.used >= half && j.used-pages < half {
		select {
		case j.halfFull <- struct{}{}:
		default:
		}
	}
	return nil
}

// move stores the pending entries, followed by more, in one transaction of the store. If there are more, the
// caller must hold writeMu.
func (j *Journal) move(more []*raft.Log) error {
	j.moveMu.Lock()
	defer j.moveMu.Unlock()
	pending, used := j.peek()
	if len(pending)+len(more) == 0 {
		return nil
	}
	err := j.change("move entries from the journal", func() error {
		return j.Store.StoreLogs(slices.Concat(pending, more))
	})
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.pending = slices.Clone(j.pending[len(pending):]) // the old array would keep the moved entries in memory
	j.used -= used
	return nil
}

// peek returns the pending entries and the number of their pages. Later writes don't change the slice.
func (j *Journal) peek() (pending []*raft.Log, used uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.pending, j.used
}

// change runs an operation after whose failure the journal must change nothing more.
func (j *Journal) change(what string, operation func() error) error {
	if err := j.failure(); err != nil {
		return err
	}
	err := j.config.Guard(what, operation)
	if err != nil {
		j.fail(err)
	}
	return err
}

func (j *Journal) fail(err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.err = err
}

func (j *Journal) failure() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.err
}

// LastIndex implements raft.LogStore.
func (j *Journal) LastIndex() (uint64, error) {
	if pending, _ := j.peek(); len(pending) > 0 {
		return pending[len(pending)-1].Index, nil
	}
	return j.Store.LastIndex()
}

// GetLog implements raft.LogStore.
func (j *Journal) GetLog(index uint64, entry *raft.Log) error {
	// An entry stays pending until the store has it, so this order can't miss an entry that is moving.
	pending, _ := j.peek()
	if len(pending) == 0 || index < pending[0].Index || index > pending[len(pending)-1].Index {
		return j.Store.GetLog(index, entry)
	}
	*entry = *pending[index-pending[0].Index]
	return nil
}

// DeleteRange implements raft.LogStore.
func (j *Journal) DeleteRange(from, to uint64) error {
	stored, err := j.Store.LastIndex()
	if err != nil {
		return err
	}
	// A replay skips all entries up to the store's last one. So while that one stays, nothing can return, and
	// the usual truncation of the log's head needn't stop the writers.
	if to < stored {
		return j.Store.DeleteRange(from, to)
	}
	j.writeMu.Lock()
	defer j.writeMu.Unlock()
	if err := j.move(nil); err != nil {
		return err
	}
	if to >= j.last {
		if err := j.drain(); err != nil {
			return err
		}
		j.last = 0
	}
	return j.Store.DeleteRange(from, to)
}
