// Package aggregate runs the aggregations and searches of one node, and limits the memory and the CPU
// time that they use together. Package query computes the totals, and the store supplies the events.
//
// This package is part of the implementation. Programs should use package node, cluster or
// httpapi/client instead.
package aggregate

import (
	"context"
	"iter"
	"runtime"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// maxWorkers limits the cores that one aggregation uses, because each worker's fold takes memory
// from the result.
const maxWorkers = 8

// firstResultBytes is the memory for its result with which an aggregation starts. Most results need
// no more, so a crowd of them waits at the start instead of failing halfway.
const firstResultBytes = 4 << 20

// Runner runs aggregations. It's safe for concurrent use.
type Runner struct {
	store  *store.Store
	memory *memory
	cores  *cores
}

// NewRunner returns a runner for the events in a store.
func NewRunner(s *store.Store) *Runner {
	return &Runner{
		store:  s,
		memory: newMemory(memoryBytes, memoryPatience),
		cores:  newCores(runtime.GOMAXPROCS(0), func() uint64 { return s.Applied().Index }),
	}
}

// Run computes the totals of the events that the store has now, and calls use with their Count,
// Skipped, OtherGroups, Removed and the warning about that, and with the rows. The result counts toward
// the memory limit until use returns. Run ignores a.Log and a.Expect.
//
// The error is that of use, an [oncelog.ErrInvalidQuery], an [oncelog.ErrTooManyGroups], an
// [oncelog.ErrQueueFull] if other aggregations hold the memory, an error of
// [store.Store.NewParallelScan] or its workers, or the reason why ctx ended.
func (r *Runner) Run(
	ctx context.Context, a oncelog.Aggregation, use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	result, err := query.NewResult(a)
	if err != nil {
		return err
	}
	workers := min(cap(r.cores.turns), maxWorkers)
	j := job{cores: r.cores, result: result, share: share{memory: r.memory}, foldBytes: workers * query.FoldBytes}
	defer j.share.shrink(0)
	// This comes first, so that the memory also limits how many aggregations run at the same time.
	if err := j.share.grow(ctx, j.foldBytes+firstResultBytes); err != nil {
		return err
	}
	scan, err := r.store.NewParallelScan(ctx, a.Query, r.cores.run)
	if err != nil {
		return err
	}
	totals, err := j.run(ctx, scan, int(min(scan.Parts(), uint64(workers))))
	if err != nil {
		return err
	}
	totals.Removed = scan.Removed
	totals.Erased = scan.Erased()
	switch lacks, err := scan.MayLackRemoved(); {
	case err != nil:
		return err
	case lacks:
		totals.Warnings = append(totals.Warnings, oncelog.RemovedWarning(totals.Removed))
	}
	return use(totals, limitingGarbage(r.memory, result.Rows()))
}

// job is one aggregation in progress.
type job struct {
	cores *cores
	// mu guards the other fields while the workers run. Don't wait for mu with a turn on a core: its
	// holder may be waiting for one.
	mu     sync.Mutex
	result *query.Result
	// share is the memory for the result, plus foldBytes for the workers.
	share     share
	foldBytes int
}

// run scans the events with a number of workers, and finishes the result.
func (j *job) run(ctx context.Context, scan *store.ParallelScan, workers int) (totals oncelog.Totals, err error) {
	group, untilError := errgroup.WithContext(ctx)
	for range workers {
		group.Go(func() error { return j.work(untilError, scan) })
	}
	if err := group.Wait(); err != nil {
		return totals, err
	}
	j.share.shrink(j.share.bytes - j.foldBytes)
	err = j.cores.run(ctx, func() error {
		totals = j.result.Finish()
		return j.result.CheckRows()
	})
	return totals, err
}

// work is one worker of the scan.
func (j *job) work(ctx context.Context, scan *store.ParallelScan) error {
	fold := j.result.NewFold()
	worker := scan.NewWorker(fold)
	defer worker.Close()
	for more := true; more; {
		err := j.cores.run(ctx, func() (err error) {
			j.share.memory.limitGarbage()
			more, err = worker.Step()
			return err
		})
		if err != nil {
			return err
		}
		if more && !fold.Full() {
			continue
		}
		if err := j.merge(ctx, fold); err != nil {
			return err
		}
	}
	return nil
}

// merge moves a fold into the result, once it has the memory for that.
func (j *job) merge(ctx context.Context, fold *query.Fold) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.share.grow(ctx, j.foldBytes+j.result.SizeWith(fold)); err != nil {
		return err
	}
	return j.cores.run(ctx, func() error {
		j.result.Merge(fold)
		return nil
	})
}
