package aggregate

import (
	"runtime"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/query"
)

func liveBytes() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// The test measures the heap, so it can't run in parallel.
func TestAResultTakesNoMoreThanItCounts(t *testing.T) {
	before := liveBytes()
	result, err := query.NewResult(oncelog.Aggregation{By: []string{"event_id"}, Functions: []oncelog.Function{
		oncelog.Sum.Of("n"), oncelog.Min.Of("n"), oncelog.Max.Of("n"), oncelog.Avg.Of("n"),
	}})
	require.NoError(t, err)
	fold := result.NewFold()
	for id := range uint64(100_000) {
		fold.Add(&query.Event{ID: id + 1, EventID: strconv.AppendUint(nil, id, 10), Payload: []byte(`{"n":1}`)})
	}
	counted := result.SizeWith(fold)
	result.Merge(fold)
	result.Finish()
	require.Less(t, liveBytes()-before, counted+counted/50)
	runtime.KeepAlive(result)
}
