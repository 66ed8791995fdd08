package memory

import (
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheHeapGetsWhatTheCachesLeave(t *testing.T) {
	t.Parallel()
	require.EqualValues(t, 340<<20, leftForHeap(400<<20, 140<<20, 100<<20))
	require.EqualValues(t, 380<<20, leftForHeap(400<<20, 60<<20, 100<<20), "the heap's pages may be written at any time")
	require.Positive(t, leftForHeap(400<<20, 400<<20, 1<<20), "0 would mean no limit")
}

// The test measures the heap, so it can't run in parallel.
func TestOnlyLiveMemoryTakesRoom(t *testing.T) {
	var c Container
	require.True(t, c.HasRoom(1<<30))
	c.heapBytes.Store(readHeap().used + 96<<20)
	live := make([]byte, 64<<20)
	require.False(t, c.HasRoom(64<<20))
	runtime.KeepAlive(live)
	require.True(t, c.HasRoom(64<<20))
}

func TestTheProgramKeepsItsOwnLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(8 << 30))
	var l sharedLimit
	after := func(bytes int64) int64 {
		l.lowerTo(bytes)
		return debug.SetMemoryLimit(-1) >> 30
	}
	require.EqualValues(t, 4, after(4<<30))
	require.EqualValues(t, 8<<30, l.ofProgram(), "or the next node's key cache would shrink")
	require.EqualValues(t, 8, after(9<<30))
	debug.SetMemoryLimit(2 << 30)
	require.EqualValues(t, 2, after(4<<30))
	require.EqualValues(t, 1, after(1<<30))
	require.EqualValues(t, 2, after(0))
}
