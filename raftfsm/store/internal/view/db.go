package view

import (
	"io"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble is the part of a Pebble database that can't change it.
type Pebble interface {
	Get(key []byte) ([]byte, io.Closer, error)
	NewIter(*pebble.IterOptions) (*pebble.Iterator, error)
	SSTables(...pebble.SSTablesOption) ([][]pebble.SSTableInfo, error)
}

// Files is the part of a file system that can't change it.
type Files interface {
	Open(name string, opts ...vfs.OpenOption) (vfs.File, error)
	PathJoin(elem ...string) string
}

// DB gives read access to the blocks and indexes of one Pebble database. It's safe for concurrent use.
type DB struct {
	pebble Pebble
	files  Files
	dir    string

	floor   atomic.Uint64
	newest  newestBlocks
	dropped droppedEvents
	visits  atomic.Int64
}

// NewDB returns the view of a database that has just been opened in dir, and its owner.
func NewDB(p Pebble, files Files, dir string, h *Horizon) (*DB, Owner) {
	db := &DB{pebble: p, files: files, dir: dir}
	// Nothing tells how far shrinking has come, so all removed events may be gone.
	db.dropped.last = slices.Clone(h.Removed)
	return db, Owner{db}
}

// Floor returns the id of the first event that the database still has in a block. All earlier blocks were deleted, or
// are being deleted.
func (db *DB) Floor() uint64 { return db.floor.Load() }

// Visits returns the sum of [Reader.Visits]. It lets tests check the cost of a read without a clock.
func (db *DB) Visits() int64 { return db.visits.Load() }

// Owner tells a [DB] how its blocks change. Only the store has it.
type Owner struct{ db *DB }

// SetFloor sets [DB.Floor]. Call it before the earlier blocks are deleted.
func (o Owner) SetFloor(first uint64) { o.db.floor.Store(first) }

// NoteWritten records the blocks of a commit.
func (o Owner) NoteWritten(blocks []*NewestBlock) { o.db.newest.add(blocks) }

// NoteDropped records an event. Call it before its block is written without the event.
func (o Owner) NoteDropped(topic uint32, id uint64) { o.db.dropped.add(topic, id) }
