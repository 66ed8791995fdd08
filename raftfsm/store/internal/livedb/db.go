// Package livedb keeps the reads of a Pebble database from going backwards while it's being written.
//
// Pebble lets a flush take a batch just before the batch becomes visible to readers. The flush only keeps the
// newest version of each key. So if it finishes while the writer is waiting for a CPU, readers find neither the
// new version nor the one before it:
//
//	                   memtable   tables    visible up to   a reader gets
//	before write 3     v2         v1        2               v2
//	during write 3     v3, v2     v1        2               v2
//	after the flush               v3, v1    2               v1
//	after write 3                 v3, v1    3               v3
//
// Reads therefore wait for a write if a flush has begun during it. That is rare, and only takes long if the write itself
// waits for the disk.
package livedb

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// DB is a database whose Get and NewIter see every write that has returned. It's safe for concurrent use.
// Only read and write keys with the methods that this package declares: never through a snapshot or a batch's Commit.
type DB struct {
	*pebble.DB
	// Failed must be closed if a write may never end. Reads that would wait for it then return the error from Failure.
	Failed  <-chan struct{}
	Failure func() error

	// writeMu allows one write at a time. Pebble makes writes visible in order anyway.
	writeMu sync.Mutex
	// current is the write in progress, or nil.
	current atomic.Pointer[write]
	// overtaken is the last write during which a flush began, or nil.
	overtaken atomic.Pointer[write]
}

type write struct {
	// done is closed by the writer, once the write is visible or has failed.
	done chan struct{}
}

// NoteFlushBegin must be the database's [pebble.EventListener.FlushBegin]. It never blocks.
func (db *DB) NoteFlushBegin(pebble.FlushInfo) {
	if w := db.current.Load(); w != nil {
		db.overtaken.Store(w)
	}
}

// Apply is [pebble.DB.Apply].
func (db *DB) Apply(batch *pebble.Batch, o *pebble.WriteOptions) error {
	return db.write(func() error { return db.DB.Apply(batch, o) })
}

// Set is [pebble.DB.Set].
func (db *DB) Set(key, value []byte, o *pebble.WriteOptions) error {
	return db.write(func() error { return db.DB.Set(key, value, o) })
}

// SetNumber sets a key to a u64, without a sync.
func (db *DB) SetNumber(key []byte, n uint64) error {
	return db.Set(key, binary.BigEndian.AppendUint64(nil, n), pebble.NoSync)
}

// Delete is [pebble.DB.Delete].
func (db *DB) Delete(key []byte, o *pebble.WriteOptions) error {
	return db.write(func() error { return db.DB.Delete(key, o) })
}

// DeleteRange is [pebble.DB.DeleteRange].
func (db *DB) DeleteRange(start, end []byte, o *pebble.WriteOptions) error {
	return db.write(func() error { return db.DB.DeleteRange(start, end, o) })
}

func (db *DB) write(commit func() error) error {
	db.writeMu.Lock()
	defer db.writeMu.Unlock()
	w := &write{done: make(chan struct{})}
	defer close(w.done)
	db.current.Store(w)
	defer db.current.Store(nil)
	return commit()
}

// Get is [pebble.DB.Get].
func (db *DB) Get(key []byte) ([]byte, io.Closer, error) {
	return read(db, func() ([]byte, io.Closer, error) { return db.DB.Get(key) })
}

// NewIter is [pebble.DB.NewIter]. An iterator keeps the state that it starts with, so it never waits afterwards.
func (db *DB) NewIter(o *pebble.IterOptions) (*pebble.Iterator, error) {
	return db.NewIterWithContext(context.Background(), o)
}

// NewIterWithContext is [pebble.DB.NewIterWithContext].
func (db *DB) NewIterWithContext(ctx context.Context, o *pebble.IterOptions) (*pebble.Iterator, error) {
	it, _, err := read(db, func() (*pebble.Iterator, io.Closer, error) {
		it, err := db.DB.NewIterWithContext(ctx, o)
		return it, it, err
	})
	return it, err
}

// read calls open until no flush can have hidden a key from it, and closes the results that it discards.
func read[T any](db *DB, open func() (T, io.Closer, error)) (T, io.Closer, error) {
	var none T
	for {
		overtaken := db.overtaken.Load()
		if err := db.await(overtaken); err != nil {
			return none, nil, err
		}
		result, closer, err := open()
		// This goroutine may have been paused too, for long enough that a flush has overtaken a later write.
		if db.overtaken.Load() == overtaken {
			return result, closer, err
		}
		if errors.Is(err, pebble.ErrNotFound) {
			continue // the flush may only have hidden the key
		}
		if err != nil {
			return none, nil, err
		}
		if err := closer.Close(); err != nil {
			return none, nil, err
		}
	}
}

// await waits until w has ended. w may be nil.
func (db *DB) await(w *write) error {
	// Nearly all reads return here, without taking a lock.
	if w == nil || w != db.current.Load() {
		return nil
	}
	select {
	case <-w.done:
		return nil
	case <-db.Failed:
		return db.Failure()
	}
}
