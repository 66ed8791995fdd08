package store

import (
	"cmp"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
	"github.com/oncelog/oncelog/raftfsm/store/internal/view"
)

type progressKey struct{}

// OnProgress returns a context with which a verification calls report often, in the caller's goroutine. report
// gets what the verification is doing, and how much of that is done.
func OnProgress(ctx context.Context, report func(step string, done, total uint64)) context.Context {
	return context.WithValue(ctx, progressKey{}, report)
}

// ReportProgress calls the function of [OnProgress], if there is one. It returns an error if ctx has ended.
func ReportProgress(ctx context.Context, step string, done, total uint64) error {
	if report, _ := ctx.Value(progressKey{}).(func(string, uint64, uint64)); report != nil {
		report(step, min(done, total), total) // a corrupted store may have too many entries
	}
	return context.Cause(ctx)
}

// The steps of a verification, in their order.
const (
	stepEvents  = "verifying the events"
	stepIndexes = "verifying the indexes"
	stepTables  = "verifying the tables"
)

// onShare is like [OnProgress], but reports one share for the whole verification of db. Each step counts by the
// bytes that it reads.
func onShare(ctx context.Context, db *pebble.DB, report func(share float64)) context.Context {
	levels, _ := db.SSTables() // the verification meets any error again
	var blocks, others, read float64
	var ofBlocks []pebble.SSTableInfo
	for _, t := range slices.Concat(levels...) {
		if view.HasOnlyBlocks(&t) {
			blocks += float64(t.Size)
			ofBlocks = append(ofBlocks, t)
		} else {
			others += float64(t.Size)
		}
	}
	firstID := func(t pebble.SSTableInfo) uint64 {
		id, _ := layout.ParseBlockKey(t.Smallest.UserKey)
		return id
	}
	slices.SortFunc(ofBlocks, func(a, b pebble.SSTableInfo) int { return cmp.Compare(firstID(a), firstID(b)) })
	next := 0
	return OnProgress(ctx, func(step string, done, total uint64) {
		share := float64(done) / float64(max(total, 1))
		switch step {
		case stepEvents:
			// The share of the events would mislead if their size has changed over time.
			for ; next < len(ofBlocks) && firstID(ofBlocks[next]) < firstID(ofBlocks[0])+done; next++ {
				read += float64(ofBlocks[next].Size)
			}
		case stepIndexes:
			read = blocks + share*others
		case stepTables:
			read = blocks + others + share*others
		}
		report(read / max(blocks+2*others, 1))
	})
}

// progressBytes is how much visitEntries reads between two reports.
const progressBytes = 64 << 10

// visitEntries calls visit with each entry in a range, until ctx ends. It reports what progress returns.
func visitEntries(
	ctx context.Context, db pebble.Reader, o *pebble.IterOptions,
	progress func() (step string, done, total uint64), visit func(key, value []byte) error,
) error {
	_, err := view.Iterate(db, o, func(it *pebble.Iterator) (none struct{}, err error) {
		unreported := progressBytes
		for ok := it.First(); ok; ok = it.Next() {
			if unreported >= progressBytes {
				unreported = 0
				step, done, total := progress()
				if err := ReportProgress(ctx, step, done, total); err != nil {
					return none, err
				}
			}
			value, err := it.ValueAndErr()
			if err != nil {
				return none, err
			}
			if err := visit(it.Key(), value); err != nil {
				return none, err
			}
			unreported += len(it.Key()) + len(value)
		}
		return none, nil
	})
	return err
}
