package ingest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/rpc"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

// wholeBatchBytes is the size of JSON up to which docs/semantics.md promises that a batch is stored
// completely or not at all. It can't promise a full 2 MiB, because a piece is slightly smaller.
const wholeBatchBytes = 2_000_000

// batchOfJSONSize returns n events whose shortest JSON array has exactly size bytes.
func batchOfJSONSize(n, size int) []oncelog.Event {
	const shortest = `{"topic":"t","event_id":"event a-00","timestamp":1,"source":"s","payload":{"":""}},`
	padding := size - len("[") - n*len(shortest) // the last comma stands for the closing bracket
	batch := events(n, "")
	for i := range batch {
		share := padding / (n - i)
		padding -= share
		batch[i].EventID = fmt.Sprintf("event a-%02d", i%100)
		batch[i].Payload = []byte(`{"":"` + strings.Repeat("x", share) + `"}`)
	}
	return batch
}

func TestLimitsDoNotSplitABatchWithinThePromise(t *testing.T) {
	t.Parallel()
	const n = 10_000
	// pieces splits 2 MB of events, each with a number of limits, and counts the pieces.
	pieces := func(each int) int {
		limitsBytes := len(`"limits":{},`) + each*len(`"a":0,`) - len(",")
		limits := slices.Repeat([][]meter.Limit{make([]meter.Limit, each)}, n)
		return len(SplitLimited(batchOfJSONSize(n, wholeBatchBytes-n*limitsBytes), limits, time.Time{}))
	}
	require.Equal(t, 1, pieces(1))
	require.Equal(t, 1, pieces(maxPieceLimits/n))
	require.Equal(t, 2, pieces(maxPieceLimits/n+1))
	require.Less(t, maxPieceLimits*2*meter.MaxTotalBytes, rpc.MaxBody-1<<20, "a reply also has an outcome for each event")
	balances := slices.Repeat([][]meter.Limit{{{OnBalance: true}, {OnBalance: true}}}, n)
	require.Len(t, SplitLimited(batchOfJSONSize(n, wholeBatchBytes/2), balances, time.Time{}), 2, "they count twice")
}

// No matter what is lost or delayed, and when its time runs out, a batch within the promised size
// is stored completely or not at all. A larger batch shows that these faults do tear batches apart.
func TestABatchIsStoredCompletelyOrNotAtAll(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, c := range map[string]struct {
		events, bytes int
		torn          bool
	}{
		"two large events":   {2, wholeBatchBytes, false},
		"many small events":  {20_000, wholeBatchBytes, false},
		"beyond the promise": {4, 3 << 20, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			batch := batchOfJSONSize(c.events, c.bytes)
			var nothing, part, all int
			for seed := range uint64(24) {
				leader := &unsureLeader{random: rand.New(rand.NewPCG(seed, 0)), applied: make(map[uint64]bool)}
				proposing(t, leader, 1<<30, func(t *testing.T, p *Proposer) {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(seed+1)*10*time.Millisecond)
					defer cancel()
					_ = ask(ctx, p, batch)
					time.Sleep(time.Minute) // a command in flight may still be applied
				})
				switch len(leader.ids) {
				case 0:
					nothing++
				case c.events:
					all++
				default:
					part++
				}
			}
			require.Equal(t, c.torn, part > 0, "%d batches were stored in part", part)
			require.Positive(t, nothing, "no fault kept a batch from being stored")
			require.Positive(t, all, "no batch was stored")
		})
	}
}
