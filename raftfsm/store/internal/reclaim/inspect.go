package reclaim

import (
	"context"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// The store's tests size their data by these constants.
const (
	RangeBlocks    = rangeBlocks
	ShrinkSpan     = shrinkSpan
	JoinedTables   = joinedTables
	StrandedTables = strandedTables
	SweepWindow    = sweepWindow
	RestFactor     = restFactor
)

// Steps lets the store's tests run single steps, while [Reclaimer.KeepDeleting] isn't running. Most fields are the
// methods of the same names.
type Steps struct {
	DeleteBlocks, Clean                                   func(context.Context, *view.Horizon) error
	ShrinkSome                                            func(_ context.Context, _ *view.Horizon, from, end uint64) (uint64, error)
	MergeShrunk, PurgeQueued, SweepIfDue                  func(context.Context) error
	RewriteVirtualTables, AwaitOldFiles, AwaitCompactions func(context.Context) error
	Merge                                                 func(context.Context, ...pebble.KeyRange) error
	ReadQueue                                             func(last, newest uint64) error
	BlankSome                                             func(id uint64) ([]pebble.KeyRange, uint64, error)
	Next                                                  func(from uint64) uint64
	ReadMarks                                             func() ([]uint64, error)
	FindBlocks                                            func(marks []uint64, from uint64) (uint64, error)

	// These point to the fields of the purge, the reclaimer and its spans.
	IDs        *[]uint64
	Rows       *[]pebble.KeyRange
	ListTables *func(...pebble.SSTablesOption) ([][]pebble.SSTableInfo, error)
	Swept      *atomic.Uint64
	Joined     *atomic.Pointer[[]layout.IDRange]
}

// Inspect returns the steps, with those of a new purge up to a horizon.
func (r *Reclaimer) Inspect(h *view.Horizon) Steps {
	p := r.newPurge(h)
	return Steps{
		DeleteBlocks: r.deleteBlocks, Clean: r.clean, ShrinkSome: r.shrinkSome,
		MergeShrunk: r.mergeShrunk, PurgeQueued: r.purgeQueued, SweepIfDue: r.sweepIfDue,
		RewriteVirtualTables: p.rewriteVirtualTables, AwaitOldFiles: p.awaitOldFiles, AwaitCompactions: p.awaitCompactions,
		Merge: p.merge, ReadQueue: p.readQueue, BlankSome: p.blankSome, Next: p.next,
		ReadMarks: sweep{p}.readMarks, FindBlocks: sweep{p}.findBlocks,
		IDs: &p.ids, Rows: &p.rows, ListTables: &p.listTables, Swept: &r.swept, Joined: &r.Spans.joined,
	}
}
