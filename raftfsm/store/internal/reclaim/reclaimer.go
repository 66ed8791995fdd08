package reclaim

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/livedb"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Config is all that a [Reclaimer] can reach.
type Config struct {
	// DB is the database in Dir. Blocks is what readers get of it, and Owner keeps that up to date.
	DB     *livedb.DB
	FS     vfs.FS
	Dir    string
	Blocks *view.DB
	Owner  view.Owner
	Spans  *Spans
	// Checkpoints counts the checkpoints that have links to the database's files.
	Checkpoints *atomic.Int64
	Indexer     *fieldindex.Indexer
	Rewrites    *view.Rewrites
	Waits       *Waits
	Logger      *slog.Logger

	// State and TopicID describe the last commit. ChangeQueue calls change while nothing else uses the queue.
	State       func() State
	TopicID     func(name []byte) uint32
	ChangeQueue func(change func(*Queue))
	// Flush writes the memtables to disk. FlushCommits only does that if a commit isn't there yet.
	Flush, FlushCommits func() error
	// Compact merges the tables that have keys from start to end.
	Compact func(ctx context.Context, start, end []byte) error
	// Free returns how many bytes are free on the disk.
	Free func() (uint64, error)

	// Metadata has the keys of the state machine's metadata, and of the reasons on shelves.
	// RowRanges returns the keys of a meter's rows with a prefix.
	Metadata  []pebble.KeyRange
	RowRanges func(prefix []byte) []pebble.KeyRange

	// StepBytes is about how many bytes of tables one step replaces. DiskReserve is how many must stay free.
	StepBytes, DiskReserve uint64
	// MemTableBytes and Sublevels are Pebble's size of a memtable, and its threshold for compacting L0.
	MemTableBytes int64
	Sublevels     int
}

// State is what a [Reclaimer] knows about a commit.
type State struct {
	Horizon *view.Horizon
	Queue   Queue
	LastID  uint64
	// MayHaveRuns means that the store's version allows runs.
	MayHaveRuns bool
}

// Waits describes who is waiting. It outlasts a [Reclaimer], whose database a snapshot may replace.
type Waits struct {
	// Lacks is how many more bytes must be free on the disk for the next step, or 0 unless that step is waiting.
	Lacks atomic.Uint64
	// UrgentSweeps counts the callers for whom a sweep must not rest.
	UrgentSweeps atomic.Int32
}

// Reclaimer works on one database. Its methods are safe for concurrent use.
type Reclaimer struct {
	Config
	// woken receives a signal when events were removed or erased, or a sweep is due.
	woken chan struct{}
	// cleanedFloor is the floor of the last complete call of cleanIndexes. Only that method uses it.
	cleanedFloor uint64
	// swept is how many removed events the sweeps have durably purged. A sweep is due while it's below sweepGoal.
	swept, sweepGoal atomic.Uint64
}

// New returns the reclaimer of a database. swept is the database's value of [SweptKey].
func New(c Config, swept uint64) *Reclaimer {
	r := &Reclaimer{Config: c, woken: make(chan struct{}, 1)}
	r.swept.Store(swept)
	return r
}
