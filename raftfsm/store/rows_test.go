package store

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
	"github.com/oncelog/oncelog/raftfsm/store/internal/rowcache"
)

// randomSpending returns a batch whose totals have all lengths. Some batches have limits, and some of
// these are large enough to have their rows loaded in advance.
func randomSpending(random *rand.Rand) (step Step) {
	amounts := []string{"1", "-2", "0.1", "1.2345678901234567e-05", "1e35", `"n/a"`}
	limited := random.IntN(2) == 0
	for range 1 + random.IntN(2*sortedLoad) {
		payload := fmt.Sprintf(`{"c":"c%d","n":%s}`, random.IntN(300), amounts[random.IntN(len(amounts))])
		step.Records = AppendRecord(step.Records, event("usage", fmt.Sprint(random.IntN(20_000)), payload))
		if limited {
			step.Limits = step.Limits.Append([]meter.Limit{{Meter: 1, Most: eval.AmountOf(2)}})
		}
	}
	step.IDs, step.Outcomes = new(Range), new([]Outcome)
	return step
}

// One store caches nothing, one a few rows, and one all of them. One of them is restarted now and then,
// and a row can be used before and after it's forgotten in the same transaction.
func TestNoResultDependsOnTheRowCache(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var want []any
	for _, size := range []int64{1, 8 << 10, 0} {
		fs, random := vfs.NewMem(), rand.New(rand.NewPCG(5, 6))
		s := openWithRowCache(t, fs, size)
		play(t, s, changing(MeterChange{Create: newMeter(t, 1)}))
		play(t, s, changing(MeterChange{Create: newMeter(t, 2)}))
		var got []any
		for i := range 60 {
			forget := meter.PrefixOf(1).With(fmt.Sprint("c", random.IntN(300)))
			if i%25 == 24 {
				forget = meter.PrefixOf(1)
			}
			steps := []Step{randomSpending(random), changing(MeterChange{Forget: forget}), randomSpending(random)}
			require.NoError(t, s.Write(RaftPosition{Index: s.Applied().Index + 1, Term: 1}, steps, noMeta))
			got = append(got, *steps[0].Outcomes, *steps[2].Outcomes, s.State().Digest)
			if size == 0 && i%20 == 10 {
				require.NoError(t, s.Close())
				s = openWithRowCache(t, fs, size)
				require.Eventually(t, s.gen.rows.complete.Load, time.Minute, time.Millisecond)
			}
		}
		requireVerified(t, s)
		if got = append(got, rowsOf(t, s)); want == nil {
			want = got
		}
		require.Equal(t, want, got, "a cache of %d bytes", size)
		require.NoError(t, s.Close())
	}
}

func TestOnlyNewRowsMakeAStartedStoreReadAllRows(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		s := openStore(t, fs)
		play(t, s, changing(MeterChange{Create: newMeter(t, 1)}))
		customers := func(prefix string, n int) (names []string) {
			for i := range n {
				names = append(names, fmt.Sprint(prefix, i))
			}
			return names
		}
		old := customers("old", 20_000)
		play(t, s, spending("usage", "a", 0, old...))
		require.NoError(t, s.Close())

		s = openStore(t, fs)
		synctest.Wait()
		require.False(t, s.gen.rows.complete.Load(), "the start has read all rows")
		awaitPurged(t, s, erase(t, s, false, 1))
		play(t, s, spending("usage", "b", 0, customers("new", 2000)...))
		synctest.Wait()
		require.True(t, s.gen.rows.complete.Load())
		play(t, s, spending("usage", "c", 0, old...))
		requireVerified(t, s) // a row that the filter lacks would start over, and spoil the meter's hash
	})
}

func TestNeitherNewNorCachedRowsAreReadFromTheTables(t *testing.T) {
	t.Parallel()
	const customers = 2000
	// Each process hashes rows with its own seed, which decides how many new keys the filter lets
	// through. A filter of this size lets hardly any through, whatever the seed.
	options := Options{FS: vfs.NewMem(), CacheBytes: 1 << 20, MemTableBytes: 1 << 20, FilterBytes: 16 << 20, trustsKeys: true}
	s, err := Open(testDir, options)
	require.NoError(t, err)
	play(t, s, changing(MeterChange{Create: newMeter(t, 1)}))
	blocksRead := func(id, customer string) int64 {
		_, err := s.Flush()
		require.NoError(t, err)
		require.Eventually(t, s.gen.rows.complete.Load, time.Minute, time.Millisecond)
		names := make([]string, customers)
		for i := range names {
			names[i] = fmt.Sprint(customer, i)
		}
		before := s.cache.Metrics()
		play(t, s, spending("usage", id, 0, names...))
		after := s.cache.Metrics()
		return after.Hits + after.Misses - before.Hits - before.Misses
	}
	blocksRead("a", "old")
	require.NoError(t, s.Close())

	s, err = Open(testDir, options)
	require.NoError(t, err)
	const few = 20 // a write reads some blocks even if it reads no row
	require.Less(t, blocksRead("b", "new"), int64(few))
	require.Greater(t, blocksRead("c", "old"), int64(few), "the restart has emptied the cache")
	require.Less(t, blocksRead("d", "old"), int64(few))
	require.NoError(t, s.Close())
}

func TestEachRowIsOpenedOnceAndSorted(t *testing.T) {
	t.Parallel()
	// The last bytes of these numbers have another order than the numbers, and two are equal.
	meters := []*meter.Meter{{Number: 255}, {Number: 256}, {Number: 512}}
	var rows openRows
	for _, n := range []int{3000, 1, presortedRows - 1, presortedRows} {
		open := func(i int) *openRow {
			// Six rows share a customer, so only their meters and windows tell them apart.
			return rows.open(meters[i%3], &eval.Reading{Group: fmt.Appendf(nil, "%d\xff", i/6), Window: int64(-i)})
		}
		var want, got []string
		for i := range n {
			want = append(want, string(open(i).key))
		}
		for i := range n {
			require.Same(t, rows.all[i], open(i))
		}
		for row := range prefetching(new(rowcache.New(1<<20)), rows.sorted(0)) {
			got = append(got, string(row.key))
		}
		slices.Sort(want)
		require.Equal(t, want, got)
		rows.reset()
	}
}
