package aggregate

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/oncelog/oncelog/raftfsm/query"
)

// Columns and large folds make a worker faster, but it can do without them. So their memory is apart from that for
// results, and nobody waits long for it. Otherwise, a total could fail on a node with columns, and succeed on another.
const (
	spareBytes = 48 << 20
	// mostFoldBytes is enough for about 100,000 rows with three sums.
	mostFoldBytes = 4 * query.FoldBytes
	// keptForColumns is what large folds leave free, because columns gain far more.
	keptForColumns = 12 << 20
	// keptForFirstWorkers is what a total's further workers leave free, so that a small total still gets its columns.
	keptForFirstWorkers = 6 << 20
	// sparePatience is how long a total waits for the memory of its first worker's columns. If it scanned
	// immediately, each total would cost more just when there are many.
	sparePatience = 100 * time.Millisecond
)

// loan is spare memory that a worker holds.
type loan struct {
	from  *semaphore.Weighted
	bytes int
}

// take adds to the loan if that leaves enough free, and reports whether it did.
func (l *loan) take(bytes, leaving int) bool {
	if !l.from.TryAcquire(int64(bytes + leaving)) {
		return false
	}
	l.from.Release(int64(leaving))
	l.bytes += bytes
	return true
}

// await adds to the loan within sparePatience, and reports whether it did. It calls beforeWait if it has to wait.
func (l *loan) await(ctx context.Context, bytes int, beforeWait func()) bool {
	if l.take(bytes, 0) {
		return true
	}
	beforeWait()
	ctx, cancel := context.WithTimeout(ctx, sparePatience)
	defer cancel()
	if err := l.from.Acquire(ctx, int64(bytes)); err != nil {
		return false
	}
	l.bytes += bytes
	return true
}

// enlarge lets a full fold keep its rows for longer, which saves finding them again. It reports whether it could.
func (l *loan) enlarge(fold *query.Fold) bool {
	if query.FoldBytes+l.bytes >= mostFoldBytes || !l.take(query.FoldBytes, keptForColumns) {
		return false
	}
	fold.SetLimit(query.FoldBytes + l.bytes)
	return true
}

func (l *loan) repay() {
	l.from.Release(int64(l.bytes))
	l.bytes = 0
}
