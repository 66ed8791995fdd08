package aggregate

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// job is one aggregation in progress.
type job struct {
	pacer pacer
	spare *semaphore.Weighted
	// isLarge is set once the result is large. Even a large fold then rarely sees a group twice. The estimate for
	// merging such a fold could exceed the limit, although the result would fit.
	isLarge atomic.Bool
	// mu guards the other fields while the workers run. Don't wait for mu with a turn on a core: its
	// holder may be waiting for one.
	mu     sync.Mutex
	result *query.Result
	// share is the memory for the result, plus foldBytes for the workers.
	share     share
	foldBytes int
}

// newJob returns a job for up to a number of workers.
func (r *Runner) newJob(result *query.Result, workers int) *job {
	j := &job{pacer: pacer{cores: r.cores}, spare: r.spare, result: result, foldBytes: workers * query.FoldBytes}
	j.share = share{memory: r.memory, beforeWait: j.pacer.pause}
	return j
}

// run scans the events with up to a number of workers, and finishes the result.
func (j *job) run(ctx context.Context, scan *store.ParallelScan, workers int) (totals oncelog.Totals, err error) {
	if err := j.scan(ctx, scan, workers); err != nil {
		return totals, err
	}
	j.share.shrink(j.share.bytes - j.foldBytes)
	err = j.pacer.run(ctx, func() error {
		totals = j.result.Finish()
		j.share.promise(0)
		return j.result.CheckRows()
	})
	return totals, err
}

// scan runs the workers. They only read columns if there is spare memory for that.
//
// The caller is the first worker. Most totals end as small reads, so the others only start once the total is large,
// and only when there are cores for them.
func (j *job) scan(ctx context.Context, scan *store.ParallelScan, workers int) error {
	if workers == 0 {
		return nil
	}
	columns, bytes := loan{from: j.spare}, scan.ColumnBytes()
	defer columns.repay()
	usesColumns := bytes > 0 && j.share.memory.fits(bytes) && columns.await(ctx, bytes, j.pacer.pause)
	if !usesColumns {
		if err := scan.ExpectBlocks(ctx, j.pacer.run); err != nil {
			return err
		}
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	work := func(betweenLargeSteps func()) {
		if err := j.work(ctx, scan, usesColumns, betweenLargeSteps); err != nil {
			fail(err)
		}
	}
	var others sync.WaitGroup
	started := 1
	becomeLarge := sync.OnceFunc(j.pacer.becomeLarge)
	work(func() {
		becomeLarge()
		for ; started < min(workers, j.pacer.cores.usable()); started++ {
			// Each look at a full container collects the garbage, so this one is the last.
			if usesColumns && !j.share.memory.fits(columns.bytes+bytes) {
				workers = started
				return
			}
			// Next to workers with columns, one without them would only be the last to finish. So it waits for a later step.
			if usesColumns && !columns.take(bytes, keptForFirstWorkers) {
				return
			}
			others.Go(func() { work(func() {}) })
		}
	})
	others.Wait()
	return context.Cause(ctx)
}

// work is one worker of the scan.
func (j *job) work(ctx context.Context, scan *store.ParallelScan, usesColumns bool, betweenLargeSteps func()) error {
	fold := j.result.NewFold()
	defer fold.Close()
	rows := loan{from: j.spare}
	defer rows.repay()
	worker := scan.NewWorker(fold)
	if usesColumns {
		worker.UseColumns(fold)
	}
	defer worker.Close()
	for more := true; more; {
		err := j.pacer.run(ctx, func() (err error) {
			j.share.memory.limitGarbage()
			more, err = worker.Step()
			return err
		})
		if err != nil {
			return err
		}
		// Only a total of a few scattered events keeps its small steps. With thousands, or with columns, it would delay
		// the pages that wait behind it, and its own other workers.
		if more && (j.pacer.isLarge() || usesColumns || worker.Added() >= stepRows || fold.Full()) {
			betweenLargeSteps()
		} else if more {
			j.pacer.pause() // Pages that are waiting go first.
		}
		// A crowd of totals can fill a container with their folds, before any of them has merged one.
		if more && j.share.memory.held.Load() >= largeBytes && !j.share.memory.canGrow(0) {
			return errNoMemory
		}
		mustShrink := rows.bytes > 0 && j.isLarge.Load()
		canWait := more && !mustShrink
		if canWait && !fold.Full() {
			continue
		}
		// A larger fold saves merges, unless the result is large: see isLarge.
		if canWait && !j.isLarge.Load() && fold.CanGrow() && rows.enlarge(fold) {
			continue
		}
		if err := j.merge(ctx, fold); err != nil {
			return err
		}
		if mustShrink {
			fold.SetLimit(query.FoldBytes)
			rows.repay()
		}
	}
	return nil
}

// merge moves a fold into the result, once it has the memory for that.
func (j *job) merge(ctx context.Context, fold *query.Fold) error {
	if fold.Full() {
		err := j.pacer.run(ctx, func() error {
			j.result.Prepare(fold) // This needs no lock, so all workers can do it at the same time.
			return nil
		})
		if err != nil {
			return err
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	size := j.result.SizeWith(fold)
	if size > largeBytes {
		j.isLarge.Store(true)
	}
	j.share.promise(j.result.FinishBytes(fold))
	if err := j.share.grow(ctx, j.foldBytes+size); err != nil {
		return err
	}
	return j.pacer.run(ctx, func() error {
		j.result.Merge(fold)
		return nil
	})
}
