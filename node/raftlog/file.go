package raftlog

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// file is the log's file. A purge can replace it while Raft uses it.
type file struct {
	// purged is what [Log.Purged] returns. It only changes while mu is held.
	purged atomic.Uint64
	// mu guards the fields below. Each operation holds a read lock, and a purge takes the write
	// lock.
	mu      sync.RWMutex
	current *chunks
	// broken is set if it's unknown which of two files has the log's name after a power loss.
	// Nothing may be stored then.
	broken error
}

var _ Store = (*file)(nil)

// use runs an operation on the current file.
func (f *file) use(operation func(*chunks) error) error {
	// A read lock is enough even for a write: it only keeps the file in place, and bbolt orders the
	// writes.
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.broken != nil {
		return f.broken
	}
	return operation(f.current)
}

// FirstIndex implements raft.LogStore.
func (f *file) FirstIndex() (index uint64, err error) {
	err = f.use(func(c *chunks) error {
		index, err = c.FirstIndex()
		return err
	})
	return index, err
}

// LastIndex implements raft.LogStore.
func (f *file) LastIndex() (index uint64, err error) {
	err = f.use(func(c *chunks) error {
		index, err = c.LastIndex()
		return err
	})
	return index, err
}

// GetLog implements raft.LogStore.
func (f *file) GetLog(index uint64, log *raft.Log) error {
	return f.use(func(c *chunks) error { return c.GetLog(index, log) })
}

// StoreLog implements raft.LogStore.
func (f *file) StoreLog(log *raft.Log) error { return f.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (f *file) StoreLogs(logs []*raft.Log) error {
	return f.use(func(c *chunks) error { return c.StoreLogs(logs) })
}

// DeleteRange implements raft.LogStore.
func (f *file) DeleteRange(from, to uint64) error {
	return f.use(func(c *chunks) error {
		last, err := c.LastIndex()
		if err != nil {
			return err
		}
		// Entries at the end may never have been committed. No state machine has checked them for
		// erased events then, and their bytes stay in the file. So it needs another purge. That is
		// recorded first, or a crash in between would leave those bytes in a file that counts as purged.
		if to >= last {
			wasPurged := f.purged.Swap(0) > 0
			if wasPurged {
				if err := c.SetUint64(purgedKey, 0); err != nil {
					return err
				}
			}
		}
		return c.DeleteRange(from, to)
	})
}

// Set implements raft.StableStore.
func (f *file) Set(key, value []byte) error {
	return f.use(func(c *chunks) error { return c.Set(key, value) })
}

// Get implements raft.StableStore.
func (f *file) Get(key []byte) (value []byte, err error) {
	err = f.use(func(c *chunks) error {
		value, err = c.Get(key)
		return err
	})
	return value, err
}

// SetUint64 implements raft.StableStore.
func (f *file) SetUint64(key []byte, value uint64) error {
	return f.use(func(c *chunks) error { return c.SetUint64(key, value) })
}

// GetUint64 implements raft.StableStore.
func (f *file) GetUint64(key []byte) (value uint64, err error) {
	err = f.use(func(c *chunks) error {
		value, err = c.GetUint64(key)
		return err
	})
	return value, err
}

// Close closes the file.
func (f *file) Close() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.current.Close()
}
