package store

import (
	"context"
	"iter"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/read"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Pace calls step when a scan may use a core, and returns its error. If ctx ends before that, it returns the cause.
type Pace = view.Pace

// ParallelScan divides the events that a query selects among workers, which together see one state of the store.
type ParallelScan = read.ParallelScan

// ScanWorker reads parts of a [ParallelScan] until none is left. Each goroutine needs its own.
type ScanWorker = read.ScanWorker

// Coverage reports how far the index's files have come.
type Coverage = fieldindex.Coverage

// Events returns the stored events that q selects, in q's order. It doesn't return events that are
// stored after the iteration has started. Its memory doesn't depend on the
// number of events. The caller may keep the records. An iteration can continue across a
// [Store.Swap].
//
// If the iteration fails, the last element is a zero Record with the error. The error may be an
// [oncelog.ErrCorrupt], [oncelog.ErrClosed] or the reason why ctx ended.
//
// A query with conditions or searches can read for a long time without a match. If the deadline of
// ctx passes, its error is an [*oncelog.UnfinishedError] that tells where to continue. That place is
// always beyond the query's start, even if reaching it takes until after the deadline. If a
// condition can't be parsed, the error is an [oncelog.ErrInvalidQuery].
//
// Erased events are left out, and never count as missing.
//
// Events that retention has removed are left out. But if an event is missing at q.Whole or later,
// or is removed before the iteration reaches it, the error is an [*oncelog.TrimmedError]. Only q's
// topics and event_id determine whether an event is missing. Without q.Whole, an iteration misses nothing
// while it's still looking for its span of time.
//
// If the timestamps aren't sorted at all, sorting by time has to read all events. Only two such searches run at
// the same time, and others wait. They also wait while retention rewrites blocks. For two readers at a time, the
// store sorts many pages in one search, and keeps up to 24 MiB of them for each. A page can only use those if it has
// the same q.Before as the previous one, or if no event has arrived.
func (s *Store) Events(ctx context.Context, q oncelog.Query) iter.Seq2[oncelog.Record, error] {
	return s.PacedEvents(ctx, q, view.Unpaced)
}

// PacedEvents is like [Store.Events], but a query that reads far more than it returns does that in steps
// that pace allows. Any other query is limited by how fast its caller takes the events.
func (s *Store) PacedEvents(ctx context.Context, q oncelog.Query, pace Pace) iter.Seq2[oncelog.Record, error] {
	return s.reads.PacedEvents(ctx, q, pace)
}

// Read calls visit with the events that [Store.Events] would return, until visit returns false or
// isOver returns true. It returns the position that it has reached: a query that continues after it
// misses nothing. Every call makes progress, whatever isOver returns. q must not sort by time, and
// the position is only valid for ascending ids.
func (s *Store) Read(
	ctx context.Context, q oncelog.Query, isOver func() bool, visit func(oncelog.Record) (more bool),
) (reached uint64, err error) {
	return s.reads.Read(ctx, q, isOver, visit)
}

// EventsAt returns the event at each of some ascending positions. It leaves out events that were removed or erased, or
// aren't stored yet. It reads each block once, and the caller may keep the records. Errors are those of [Store.Events].
func (s *Store) EventsAt(ctx context.Context, ids []uint64) iter.Seq2[oncelog.Record, error] {
	return s.reads.EventsAt(ctx, ids)
}

// CheckRemoved returns an [*eval.LossError] if retention has removed events that were probably in the time range of q. It goes
// by q's topics, event_id, After and conditions on topic, because nothing else is known about a removed event. It takes
// no event to be dated after the arrival of its topic's last removed event, or after now.
func (s *Store) CheckRemoved(q oncelog.Query, now time.Time) error {
	return s.reads.CheckRemoved(q, now)
}

// NewParallelScan prepares a scan. It ignores q's Search, Order, From and Limit. The caller must also check
// q's Where, which only lets the scan skip events with the help of [Options.Index]. If q.Whole
// is set, the error may be an [*oncelog.TrimmedError], as in [Store.Events].
func (s *Store) NewParallelScan(ctx context.Context, q oncelog.Query, pace Pace) (*ParallelScan, error) {
	return s.reads.NewParallelScan(ctx, q, pace)
}

// NewColumnScan is [Store.NewParallelScan] for folds that only read some fields. Where the store has
// [Options.Columns] for all of them, workers can read these instead of the blocks: see [ScanWorker.UseColumns].
func (s *Store) NewColumnScan(
	ctx context.Context, q oncelog.Query, fields []eval.Field, pace Pace,
) (*ParallelScan, error) {
	return s.reads.NewColumnScan(ctx, q, fields, pace)
}

// RunIndex builds the index of [Options.Index] and [Options.Columns], and keeps it up to date until ctx ends.
// It must return before the store is closed.
func (s *Store) RunIndex(ctx context.Context, pace Pace) {
	s.indexer.Run(ctx, pace)
}

// Indexed returns the first id that retention has kept, and the id up to which the index covers all events.
// ok is false if no field is indexed.
func (s *Store) Indexed() (from, through uint64, ok bool) {
	return s.indexer.Indexed()
}

// Coverage returns the zero value if the store has neither an index nor columns.
func (s *Store) Coverage() Coverage {
	return s.indexer.Coverage()
}

// AbsentFields returns the fields of [Options.Index] that [Store.RunIndex] has found in no recent event.
func (s *Store) AbsentFields() []string { return s.indexer.AbsentAmong(s.opts.Index) }

// AbsentColumns is [Store.AbsentFields] for [Options.Columns].
func (s *Store) AbsentColumns() []string { return s.indexer.AbsentAmong(s.opts.Columns) }
