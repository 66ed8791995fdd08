package read

import (
	"context"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/store/internal/fieldindex"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

// Log reads the events of a store. It's safe for concurrent use.
type Log struct {
	store   view.Store
	indexer *fieldindex.Indexer
	runs    runCache
}

// NewLog returns the reader of a store, and the indexer that its queries use. The caller must open and run the indexer.
func NewLog(store view.Store, c fieldindex.Config) (_ *Log, _ *fieldindex.Indexer, err error) {
	l := &Log{store: store}
	l.indexer, err = fieldindex.New(store, l.scanForIndex, c)
	return l, l.indexer, err
}

// countTopics returns the number of topics.
func (l *Log) countTopics() int {
	state := l.store.LockState()
	defer l.store.UnlockState()
	return len(state.Topics)
}

// countRetained returns how many events are neither removed nor erased.
func (l *Log) countRetained() uint64 {
	state := l.store.LockState()
	defer l.store.UnlockState()
	return state.LastID - state.Horizon.Missing
}

// countEvents returns how many events the topics have.
func (l *Log) countEvents(topics []uint32) (n uint64) {
	state := l.store.LockState()
	defer l.store.UnlockState()
	for _, id := range topics {
		n += state.Topics[id].Count - state.Topics[id].Removed.Events
	}
	return n
}

// scanForIndex implements [fieldindex.Scan].
func (l *Log) scanForIndex(ctx context.Context, pace view.Pace, ids layout.IDRange, v fieldindex.Visitor) error {
	scan, err := l.NewParallelScan(ctx, oncelog.Query{After: ids.First - 1, Before: ids.Last + 1}, pace)
	if err != nil {
		return err
	}
	if v.BypassesCache() {
		if err := scan.bypassCache(ids.First, ids.Last); err != nil {
			return err
		}
	}
	fold := &indexFold{visitor: v}
	fold.worker = scan.NewWorker(fold)
	defer fold.worker.Close()
	fold.worker.onErased = v.AddErased
	for more := true; more && !v.IsDone(); {
		err := pace(ctx, func() (err error) {
			more, err = fold.worker.Step()
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// indexFold is the [Fold] that passes a worker's events to the index.
type indexFold struct {
	visitor fieldindex.Visitor
	worker  *ScanWorker
}

func (f *indexFold) Add(e *eval.Event) { f.visitor.Add(e, f.worker.blockFirst) }
func (*indexFold) Full() bool          { return false }
