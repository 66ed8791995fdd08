// Package aggregate runs the aggregations and searches of one node, and limits the memory and the CPU
// time that they use together. The store supplies the events, and package eval computes the totals,
// through its aliases in package query.
package aggregate

import (
	"context"
	"fmt"
	"iter"
	"os"
	"runtime"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/wire"
	machine "github.com/oncelog/oncelog/node/internal/memory"
	"github.com/oncelog/oncelog/raftfsm/query"
	"github.com/oncelog/oncelog/raftfsm/store"
)

// maxWorkers limits the cores that one aggregation uses, because each worker's fold takes memory
// from the result.
const maxWorkers = 8

// firstResultBytes is the memory for its result with which an aggregation starts. Most results need
// no more, so a crowd of them waits at the start instead of failing halfway.
const firstResultBytes = 4 << 20

// slowEvents is how many events a total may parse before it names the columns that it lacks. They take about
// half a second of CPU time.
const slowEvents = 1_000_000

// Runner runs aggregations. It's safe for concurrent use.
type Runner struct {
	// Clock returns the current time. Only replace it before the first call.
	Clock func() time.Time
	// SchemaLists does what [query.Log] says. Only replace it before the first call.
	SchemaLists func(topic, path string) bool

	store     *store.Store
	memory    *memory
	container *machine.Container
	// spare is the memory that only makes workers faster.
	spare *semaphore.Weighted
	cores *cores
	// slowEvents is the constant of that name, except in tests.
	slowEvents uint64
}

// NewRunner returns a runner for the events in a store.
func NewRunner(s *store.Store) *Runner {
	r := &Runner{
		Clock:  time.Now,
		store:  s,
		memory: newMemory(memoryBytes, memoryPatience),
		spare:  semaphore.NewWeighted(spareBytes),
		cores:  newCores(runtime.GOMAXPROCS(0), func() uint64 { return s.Applied().Index }),

		SchemaLists: func(_, _ string) bool { return false },
		container:   new(machine.Container),
		slowEvents:  slowEvents,
	}
	r.memory.canGrow = r.container.CanGrow
	return r
}

// YieldTo makes reads give way when the writes need more than one core. busy returns the total time that the node has
// spent applying entries.
func (r *Runner) YieldTo(busy func() time.Duration) {
	r.cores.update(func() { r.cores.demand.busy = busy })
}

// WatchCPU keeps reads and writes together within the CPU limit of the node's container, until ctx ends.
func (r *Runner) WatchCPU(ctx context.Context) { r.cores.watchQuota(ctx, os.DirFS("/")) }

// Run computes the totals of the events that the store has now, and calls use with their Count,
// Skipped, OtherGroups, Removed, the warning about that and MissingColumns, and with the rows. The result counts toward
// the memory limit until use returns. Run ignores a.Log and a.Expect.
//
// The error is that of use, an [oncelog.ErrInvalidQuery], an [oncelog.ErrTrimmed], an [oncelog.ErrTooManyGroups], an
// [oncelog.ErrQueueFull] if other aggregations hold the memory, an error of
// [store.Store.NewParallelScan] or its workers, or the reason why ctx ended.
func (r *Runner) Run(
	ctx context.Context, a oncelog.Aggregation, use func(oncelog.Totals, iter.Seq[oncelog.Row]) error,
) error {
	result, err := query.NewResult(a)
	if err != nil {
		return err
	}
	if err := r.checkRemoved(&a); err != nil {
		return err
	}
	workers := min(r.cores.count, maxWorkers)
	j := r.newJob(result, workers)
	defer j.share.shrink(0)
	if err := j.pacer.begin(ctx); err != nil {
		return err
	}
	defer j.pacer.pause()
	// This comes before the scan, so that the memory also limits how many aggregations run at the same time.
	if err := j.share.grow(ctx, j.foldBytes+firstResultBytes); err != nil {
		return err
	}
	scan, err := r.newScan(ctx, a.Query, j)
	if err != nil {
		return err
	}
	// Retention may have removed more while the scan was waiting.
	if err := r.checkRemoved(&a); err != nil {
		return err
	}
	totals, err := j.run(ctx, scan, int(min(scan.Parts(), uint64(workers))))
	if err != nil {
		return err
	}
	if !a.SkipInvalid {
		if err := result.CheckSums(func(id uint64) string { return r.nameEvent(ctx, id) }); err != nil {
			return err
		}
	}
	totals.Removed = scan.Removed
	totals.Erased = scan.Erased()
	if scan.Parsed() >= r.slowEvents {
		totals.MissingColumns = scan.MissingColumns()
	}
	switch lacks, err := scan.MayLackRemoved(); {
	case err != nil:
		return err
	case lacks:
		totals.Warnings = append(totals.Warnings, wire.RemovedWarning(totals.Removed))
	}
	j.pacer.pause() // use may wait for a client
	return use(totals, limitingGarbage(r.memory, result.Rows()))
}

// checkRemoved returns a [*query.LossError] if a row would be too low because of retention.
func (r *Runner) checkRemoved(a *oncelog.Aggregation) error {
	// A total without a start and without windows asks for whatever is left.
	if a.Partial || a.Whole > 0 || a.Since.IsZero() && a.Window == "" {
		return nil
	}
	return r.CheckRemoved(a.Query)
}

// CheckRemoved does what [store.Store.CheckRemoved] does, at the runner's time.
func (r *Runner) CheckRemoved(q oncelog.Query) error { return r.store.CheckRemoved(q, r.Clock()) }

// nameEvent returns the topic and the event_id of the event at a position, or "" if it's gone.
func (r *Runner) nameEvent(ctx context.Context, id uint64) string {
	for record, err := range r.store.EventsAt(ctx, []uint64{id}) {
		if err == nil {
			return fmt.Sprintf(" (topic %q, event_id %q)", record.Topic, record.EventID)
		}
	}
	return ""
}

func (r *Runner) newScan(ctx context.Context, q oncelog.Query, j *job) (*store.ParallelScan, error) {
	if fields, areEnough := j.result.Fields(); areEnough {
		return r.store.NewColumnScan(ctx, q, fields, j.pacer.run)
	}
	return r.store.NewParallelScan(ctx, q, j.pacer.run)
}
