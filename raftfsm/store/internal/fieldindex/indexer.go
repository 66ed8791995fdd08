package fieldindex

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Config says what to index, and where.
type Config struct {
	// Fields and Columns are the names in store.Options.Index and store.Options.Columns.
	Fields, Columns []string
	// Dir is the index's own directory on FS. The index deletes all other files in it.
	FS  vfs.FS
	Dir string
	// FileIDs is how many ids a file covers. Only tests use less than [MaxFileIDs].
	FileIDs uint64
	// DiskReserve is how many bytes must stay free on the disk.
	DiskReserve uint64
	Logger      *slog.Logger
}

// Scan passes the events in a range to a visitor, in their order and in steps that pace allows. It leaves out
// the events that retention has removed.
type Scan func(ctx context.Context, pace view.Pace, ids layout.IDRange, v Visitor) error

// Visitor receives the events of a [Scan]. It must not keep their bytes, and must not call the store.
type Visitor interface {
	// Add receives an event, with the first id of its block.
	Add(e *eval.Event, block uint64)
	// AddErased receives an erased event. Only its position, its topic and its timestamp are sure to be there.
	AddErased(e *eval.Event)
	// IsDone ends the scan after the current step.
	IsDone() bool
	// BypassesCache reports whether even a short scan should keep its blocks out of Pebble's cache. For that, the
	// scan must list all of Pebble's tables, which takes longer as the store grows.
	BypassesCache() bool
}

// Indexer keeps a store's index up to date. The store opens a new [Index] whenever a snapshot replaces its events.
type Indexer struct {
	config Config
	store  view.Store
	scan   Scan
	// indexed and live are nil if the store has neither an index nor columns. columns is nil without columns.
	indexed *eval.IndexFields
	columns []eval.Field
	live    atomic.Pointer[Index]
	// Only [Indexer.Run] uses search. absentFields is its last result.
	search       *fieldSearch
	absentFields atomic.Pointer[[]string]
	// tailsWanted has an element if a query has missed a tail since their last update began.
	tailsWanted chan struct{}
}

// New returns an error if the name of a field is invalid. It doesn't touch the disk.
func New(store view.Store, scan Scan, c Config) (_ *Indexer, err error) {
	ix := &Indexer{config: c, store: store, scan: scan, tailsWanted: make(chan struct{}, 1)}
	if len(c.Columns) > 0 {
		ix.columns, err = eval.ParseColumns(c.Columns)
		if err != nil {
			return nil, fmt.Errorf("columns: %w", err)
		}
	}
	if len(c.Fields)+len(c.Columns) > 0 {
		ix.indexed, err = eval.NewIndexFields(c.Fields)
		if err != nil {
			return nil, fmt.Errorf("index: %w", err)
		}
	}
	ix.search = newFieldSearch(slices.Concat(c.Fields, c.Columns))
	return ix, nil
}

// Fields returns the indexed fields, or nil if the store has neither an index nor columns.
func (ix *Indexer) Fields() *eval.IndexFields { return ix.indexed }

// Columns returns the fields that have columns, in the order of the columns.
func (ix *Indexer) Columns() []eval.Field { return ix.columns }

// FileIDs returns how many ids a complete file covers.
func (ix *Indexer) FileIDs() uint64 { return ix.config.FileIDs }

// Live returns the index of the store's live generation, or nil if the store needs none.
func (ix *Indexer) Live() *Index { return ix.live.Load() }

// SetLive starts to use the result of [Indexer.Open].
func (ix *Indexer) SetLive(x *Index) { ix.live.Store(x) }

// Run builds the index, and keeps it up to date until ctx ends. It calls pace from two goroutines.
func (ix *Indexer) Run(ctx context.Context, pace view.Pace) {
	if ix.indexed == nil {
		return
	}
	var tails sync.WaitGroup
	defer tails.Wait()
	tails.Go(func() { ix.serveTails(ctx, pace) })
	for ctx.Err() == nil {
		wait := indexInterval
		x := ix.Live()
		x.BeginRound()
		if err := x.Update(ctx, pace); err != nil && ctx.Err() == nil {
			ix.config.Logger.Warn("the index is falling behind, so queries read more events", "error", err)
			wait = indexRetry
		}
		// The search only gives a hint, and the next round repeats it.
		if err := ix.SearchAbsent(ctx, pace); err != nil {
			ix.config.Logger.Debug("the search for the indexed fields was interrupted", "error", err)
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}
