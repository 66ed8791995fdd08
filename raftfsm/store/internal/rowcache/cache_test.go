package rowcache

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/raftfsm/internal/eval"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

func testRowCache(t *testing.T, bytes int64) *Cache {
	t.Helper()
	c := New(bytes)
	t.Cleanup(c.Clear)
	return &c
}

func nthRow(n int) ID { return IDOf(fmt.Append(nil, n)) }

func rowValue(t *testing.T, count uint64, total string) []byte {
	t.Helper()
	amount, ok := eval.ParseSum([]byte(total))
	require.True(t, ok, total)
	return (&meter.Row{Count: count, Total: amount}).AppendValue(nil, nil)
}

func TestTheRowCacheKeepsAValueExactlyOrNotAtAll(t *testing.T) {
	t.Parallel()
	c := testRowCache(t, 1<<20)
	for _, row := range []struct {
		count uint64
		total string
		fits  bool
	}{
		{1, "0", true},
		{math.MaxUint32, "-1234567890.5", true},
		{math.MaxUint32 + 2, "1", false},
		{7, "4321.000012345678901234567", true}, // with the float 1.2345678901234567e-05
		{7, strings.Repeat("9", slotDigits), true},
		{7, strings.Repeat("9", slotDigits+1), false},
	} {
		value := rowValue(t, row.count, row.total)
		require.NoError(t, c.Put(nthRow(1), append(value, "group"...)))
		cached, ok := c.Append(nil, nthRow(1))
		if require.Equal(t, row.fits, ok, row); ok {
			require.Equal(t, value, cached)
		}
	}
}

// The customers take turns, which is the worst order for a cache that drops the oldest row.
func TestTheRowCacheHasNoCliff(t *testing.T) {
	t.Parallel()
	for rows, least := range map[int]float64{25_000: 0.99, 35_000: 0.75, 65_000: 0.15} {
		c, hits := testRowCache(t, 1<<20), 0
		for round := range 3 {
			hits = 0
			for n := range rows {
				if cached, ok := c.Append(nil, nthRow(n)); ok {
					require.Equal(t, rowValue(t, uint64(round), fmt.Sprint(n)), cached)
					hits++
				}
				require.NoError(t, c.Put(nthRow(n), rowValue(t, uint64(round+1), fmt.Sprint(n))))
			}
		}
		require.Greater(t, float64(hits)/float64(rows), least, "%d rows", rows)
		memory := 0
		for i := range c.shards {
			memory += len(c.shards[i].memory)
		}
		require.Equal(t, 1<<20, memory)
	}
}

// The small cache is always full, so its rows replace each other, and its searches wrap around.
func TestDroppingARowLeavesTheOthersInTheCache(t *testing.T) {
	t.Parallel()
	for _, size := range []int64{1 << 20, 8 * rowShards * rowSlotBytes, 128 * rowShards * rowSlotBytes} {
		c, random := testRowCache(t, size), rand.New(rand.NewPCG(7, 8))
		for range 60_000 {
			id := nthRow(random.IntN(15_000))
			require.NoError(t, c.Put(id, rowValue(t, 1, "1")))
			if random.IntN(3) == 0 {
				id = nthRow(random.IntN(15_000))
				c.Drop(id)
				_, isCached := c.Append(nil, id)
				require.False(t, isCached)
			}
		}
		found := 0
		for n := range 15_000 {
			if _, isCached := c.Append(nil, nthRow(n)); isCached {
				found++
			}
		}
		require.Equal(t, c.Len(), found, "each used slot can be found, and no row has two")
	}
}

// The cache is so small that its slots are replaced, and its ring wraps around many times.
func TestTheCacheNeverReturnsAnOldBalance(t *testing.T) {
	t.Parallel()
	c, random := New(16<<10), rand.New(rand.NewPCG(1, 2))
	defer c.Clear()
	want, hits := make(map[ID][]byte), 0
	for i := range 50_000 {
		id := IDOf(fmt.Append(nil, random.IntN(600)))
		if got, found := c.AppendLong(nil, id); found {
			require.Equal(t, want[id], got)
			hits++
		}
		switch repeats := 1 + random.IntN(12); {
		case i%50 == 0:
			delete(want, id)
			c.Drop(id)
		case i%1001 == 0:
			repeats = 20_000 // more than the ring has
			fallthrough
		default:
			want[id] = bytes.Repeat(fmt.Append(nil, i), repeats)
			require.NoError(t, c.PutLong(id, want[id]))
		}
	}
	require.Greater(t, hits, 5000)
}
