package metering

import (
	"context"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/raftfsm/meter"
)

// The store doesn't keep the number of a meter's rows, because nodes of earlier versions wouldn't update
// it. So each node counts the keys: immediately for a small meter, and in the background for a large one.
const (
	// quickRows is how many rows a request may count, which takes about a millisecond.
	quickRows = 10_000
	// After a count in the background, a meter rests for recountFactor times as long, and at least for
	// minRecount. So even 16 busy meters take less than a tenth of a core.
	recountFactor = 200
	minRecount    = 10 * time.Second
)

// rowCounts has the last count of each meter.
type rowCounts struct {
	// mu guards byNumber.
	mu       sync.Mutex
	byNumber map[uint32]rowCount
	// isWanted is set once someone has asked for a count. Until then, a start doesn't read the rows.
	isWanted atomic.Bool
}

// rowCount is the number of a meter's rows. It's right for as long as their hash stays the same.
type rowCount struct{ rows, hash uint64 }

func (c *rowCounts) get(number uint32) (_ rowCount, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	count, known := c.byNumber[number]
	return count, known
}

// set also drops the counts of the meters that no longer exist.
func (c *rowCounts) set(number uint32, count rowCount, existing meter.Set) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byNumber == nil {
		c.byNumber = make(map[uint32]rowCount)
	}
	c.byNumber[number] = count
	maps.DeleteFunc(c.byNumber, func(number uint32, _ rowCount) bool { return existing.Numbered(number) == nil })
}

// Rows returns the number of a meter's rows; see [oncelog.MeterStatus.Rows].
func (s *Service) Rows(ctx context.Context, m *meter.State) (rows uint64, known bool) {
	s.refreshRows(ctx, m)
	count, known := s.rows.get(m.Number)
	return count.rows, known
}

// refreshRows counts the rows of a small meter if they have changed. It reports whether the count is up to date.
func (s *Service) refreshRows(ctx context.Context, m *meter.State) bool {
	s.rows.isWanted.Store(true)
	if count, known := s.rows.get(m.Number); known && count.hash == m.RowsHash {
		return true
	}
	return s.countRows(ctx, m.Number, quickRows)
}

// countRows updates a meter's count, unless it has more than most rows.
func (s *Service) countRows(ctx context.Context, number uint32, most uint64) (isUpdated bool) {
	rows, hash, err := s.Store.CountRows(ctx, number, most+1)
	// If the store can't be read, the last count stays. Reads of the rows report the error.
	if err != nil || rows > most {
		return false
	}
	s.rows.set(number, rowCount{rows, hash}, s.Store.MeterSet())
	return true
}

// recountRows counts the rows of the meters that have changed, until ctx ends.
func (s *Service) recountRows(ctx context.Context) {
	// A rest ends when the meter gets ready, or a count from halfway would pass for the result.
	type stage struct {
		number  uint32
		isReady bool
	}
	resting := make(map[stage]time.Time) // until when
	for tick := time.Tick(time.Second); ctx.Err() == nil; {
		maps.DeleteFunc(resting, func(_ stage, until time.Time) bool { return time.Now().After(until) })
		for _, m := range s.Store.Meters() {
			count, known := s.rows.get(m.Number)
			now := stage{m.Number, m.IsReady()}
			if _, rests := resting[now]; !s.rows.isWanted.Load() || rests || known && count.hash == m.RowsHash {
				continue
			}
			begin := time.Now()
			s.countRows(ctx, m.Number, math.MaxInt64)
			resting[now] = time.Now().Add(max(minRecount, recountFactor*time.Since(begin)))
		}
		select {
		case <-tick:
		case <-ctx.Done():
		}
	}
}
