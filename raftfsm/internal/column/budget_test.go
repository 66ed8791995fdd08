package column

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func liveBytes() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// The test measures the heap, so it can't run in parallel.
func TestSixteenColumnsOfUniqueIDsNeedLittleMemory(t *testing.T) {
	testenv.Slow(t)
	const fields = 18
	before := liveBytes()
	b := NewBuilder(fields, MaxEvents)
	for offset := range MaxEvents {
		b.Add(offset, 0)
		id := strconv.AppendInt([]byte("id-"), int64(offset), 10)
		for field := 2; field < fields; field++ {
			b.Set(offset, field, Value{2, id})
		}
		if offset%(MaxEvents/8) == 0 {
			require.Less(t, (liveBytes()-before)>>20, 80, "MiB after %d events", offset)
		}
	}
}

func TestTheLargestDictionariesGiveWay(t *testing.T) {
	t.Parallel()
	// The first field is the largest, but no total can use any column without it.
	kibibytes := []int{400, 1, 390, 300, 300, 380, 300, 300}
	const events = 10
	b := NewBuilder(len(kibibytes), events)
	for offset := range events {
		b.Add(offset, 0)
		for field, size := range kibibytes {
			b.Set(offset, field, Value{2, fmt.Append(nil, offset, strings.Repeat("x", size<<10))})
		}
	}
	d := b.Encode().directory
	require.True(t, d.Has([]int{0, 1, 3, 4, 6, 7}))
	require.False(t, d.Has([]int{2}))
	require.False(t, d.Has([]int{5}))
}

// Version 0.8.0 wrote such files.
func TestAFileBeyondTheBudgetCanBeExtended(t *testing.T) {
	t.Parallel()
	const fields = 6
	b := NewBuilder(fields, 1)
	b.Add(0, 0)
	for field := range fields {
		b.fields[field].set(0, Value{2, bytes.Repeat([]byte("x"), 3<<20-field)})
	}
	columns := b.Encode()
	parts, d := columns.Complete(nil, owner)
	b = NewBuilder(fields, 2)
	load(t, b, slices.Concat(parts...), d)
	d = b.Encode().directory
	require.True(t, d.Has([]int{0, 2, 3, 4, 5}))
	require.False(t, d.Has([]int{1}))
}

func TestAWordKeepsItsNumber(t *testing.T) {
	t.Parallel()
	const words = 5000
	var d dictionary
	for i := range 2 * words {
		require.EqualValues(t, i%words, d.numberOf(fmt.Append(nil, i%words)))
	}
}
