package store

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/livedb"
	"github.com/oncelog/oncelog/raftfsm/store/internal/offheap"
	"github.com/oncelog/oncelog/raftfsm/store/internal/reclaim"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// generation is one Pebble database in the store's directory. When a snapshot replaces the state,
// it becomes the next generation.
type generation struct {
	number uint64
	dir    string
	db     *livedb.DB
	// blocks is what readers get of db, and owner keeps it up to date.
	blocks *view.DB
	owner  view.Owner
	rows   rowFilter
	files  *dedup.Files
	// flushed receives a signal after each flush.
	flushed chan struct{}
	// keyWaitAtFlush is what [Memory.KeyWait] was when the last flush began.
	keyWaitAtFlush atomic.Int64
	reclaimer      *reclaim.Reclaimer
	spans          reclaim.Spans
	// erasChanged receives a signal when an era has ended or was dropped.
	erasChanged chan struct{}
	// checkpoints counts the checkpoints that have links to the database's files.
	checkpoints atomic.Int64
	// damage is the first corruption that was found in a checkpoint of the database, or nil.
	damage atomic.Pointer[error]
	// refs counts the store itself, its background tasks, long reads, and the calls into db that await has
	// started, including calls that it no longer waits for.
	refs atomic.Int64
	// compactions tracks the calls that compact has started. db must stay open until they return.
	compactions sync.WaitGroup
	// isReplaced means that a snapshot has replaced this generation. Swap sets it before it drops the store's reference.
	isReplaced bool
}

func (s *Store) generationDir(number uint64) string {
	return s.fs.PathJoin(s.dir, generationName(number))
}

// openGeneration opens a generation, which must contain at least the position durable. It first
// reads the database without changing it, because Pebble removes the tables that a corrupted
// manifest no longer mentions.
func (s *Store) openGeneration(number uint64, durable RaftPosition) (*generation, summary, error) {
	dir := s.generationDir(number)
	sum, err := s.inspect(dir)
	if err != nil {
		return nil, summary{}, err
	}
	// The Raft log may be truncated up to durable, so it couldn't replay what is missing.
	if sum.applied.position.Index < durable.Index {
		return nil, summary{}, fmt.Errorf("%s: %w: holds the log up to index %d; it has held index %d",
			dir, oncelog.ErrCorrupt, sum.applied.position.Index, durable.Index)
	}
	gen := &generation{number: number, dir: dir, flushed: make(chan struct{}, 1), erasChanged: make(chan struct{}, 1)}
	gen.rows.missed = make(chan struct{}, 1)
	if gen.rows.Filter, err = offheap.NewFilter(s.opts.FilterBytes); err != nil {
		return nil, summary{}, err
	}
	gen.db = &livedb.DB{Failed: s.failed, Failure: s.checkFailed}
	o := s.writableOptions(gen)
	gen.files = dedup.NewFiles(o.FS, s.opts.keyFiles())
	o.FS = gen.files
	gen.db.DB, err = s.openPebble(dir, o)
	if err != nil {
		gen.rows.Free()
		return nil, summary{}, err
	}
	gen.refs.Store(1)
	gen.blocks, gen.owner = view.NewDB(gen.db, s.fs, dir, sum.horizon)
	gen.owner.SetFloor(sum.floor)
	gen.reclaimer = s.newReclaimer(gen, sum.swept)
	return gen, sum, nil
}

// closeGeneration closes a generation that nothing uses any more.
func (s *Store) closeGeneration(gen *generation) error { return s.finish(gen.close) }

func (g *generation) close() error {
	g.compactions.Wait()
	g.rows.Free()
	g.files.CloseAll()
	return view.ReadError(g.db.Close())
}

// inspect reads the summary of a database without changing it.
func (s *Store) inspect(dir string) (summary, error) {
	db, err := s.openPebble(dir, s.readOnlyOptions())
	if err != nil {
		return summary{}, err
	}
	sum, err := loadSummary(db)
	if err = errors.Join(err, db.Close()); err != nil {
		return summary{}, fmt.Errorf("%s: %w", dir, err)
	}
	return sum, nil
}

// unref drops a reference to gen. When the last reference is dropped, it closes the database. If that
// was the live one, the store has been closed, so unref also frees the store's resources.
func (s *Store) unref(gen *generation) error {
	if gen.refs.Add(-1) > 0 {
		return nil
	}
	if gen.isReplaced {
		s.removeGeneration(gen)
		return nil
	}
	return s.finish(func() error { return errors.Join(gen.close(), s.release()) })
}

// drop is unref for code whose caller may no longer wait for it.
func (s *Store) drop(gen *generation) {
	if err := s.unref(gen); err != nil {
		s.log.Warn("close after a failure", "error", err)
	}
}

func generationName(number uint64) string { return fmt.Sprintf("%s%06d", generationPrefix, number) }

// noteFlush announces the tables of a flush. Pebble holds its mutex during the call, so it must not block.
func (g *generation) noteFlush() {
	g.files.NoteChange()
	select {
	case g.flushed <- struct{}{}:
	default:
	}
}

// compact merges the tables that have keys from start to end. If ctx ends, it only stops waiting: Pebble panics
// if a manual compaction is canceled after it was chosen but before it starts.
func (g *generation) compact(ctx context.Context, start, end []byte) error {
	done := make(chan error, 1)
	g.compactions.Go(func() { done <- g.db.Compact(context.WithoutCancel(ctx), start, end, false) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
