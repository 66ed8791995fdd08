//go:build long

package aggregate

import (
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// The largest aggregations that the manual promises must fit even with the most workers, and their
// share must cover what they really use. The test measures the heap, so it can't run in parallel.
func TestPromisedAggregationsFit(t *testing.T) {
	testenv.Slow(t)
	for _, c := range []struct {
		events int
		oncelog.Aggregation
	}{
		{1_000_000, oncelog.Aggregation{Functions: []oncelog.Function{oncelog.Sum.Of("n")}, By: []string{"event_id"}, Window: "hour", Top: 1_000_000}},
		{5_000_000, oncelog.Aggregation{Functions: []oncelog.Function{oncelog.Distinct.Of("event_id")}}},
		{5_000_000, oncelog.Aggregation{Functions: []oncelog.Function{oncelog.P95.Of("source")}}},
	} {
		events, a := c.events, c.Aggregation
		before := liveBytes()
		result, err := query.NewResult(a)
		require.NoError(t, err)
		fold, size := result.NewFold(), 0
		e, id := query.Event{EventID: make([]byte, 36), Payload: []byte(`{"n":1.5}`)}, make([]byte, 18)
		for i := range events {
			e.ID++
			binary.BigEndian.PutUint64(id, e.ID)
			e.Source = strconv.AppendUint(e.Source[:0], e.ID, 10)
			hex.Encode(e.EventID, id)
			if fold.Add(&e); fold.Full() || i == events-1 {
				size = max(size, result.SizeWith(fold))
				result.Merge(fold)
			}
		}
		require.LessOrEqual(t, size+maxWorkers*query.FoldBytes, memoryBytes)
		require.LessOrEqual(t, liveBytes()-before, size+query.FoldBytes)
		require.EqualValues(t, events, result.Finish().Count)
	}
}
