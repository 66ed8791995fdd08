package memory

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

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
	require.True(t, c.CanGrow(1<<30))
	c.heapBytes.Store(readHeap().used + 96<<20)
	live := make([]byte, 64<<20)
	require.False(t, c.CanGrow(64<<20))
	runtime.KeepAlive(live)
	require.True(t, c.CanGrow(64<<20))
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

// machineWith returns the files of a process that has 20 MiB in use, and a memory.high.
func machineWith(high string) fstest.MapFS {
	return fstest.MapFS{
		"proc/self/cgroup":               {Data: []byte("0::/node\n")},
		"proc/self/statm":                {Data: fmt.Appendf(nil, "0 %d 0", 20<<20/os.Getpagesize())},
		"sys/fs/cgroup/node/memory.high": {Data: []byte(high)},
	}
}

// watching calls check while a container watches a machine, whose limit check can change.
func watching(t *testing.T, machine fstest.MapFS, check func(c *Container, setLimit func(bytes uint64))) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var c Container
		var limit atomic.Uint64
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go c.watch(ctx, machine, func() (uint64, error) { return limit.Load(), nil })
		synctest.Wait()
		check(&c, func(bytes uint64) {
			limit.Store(bytes)
			time.Sleep(2 * time.Second)
		})
	})
}

func TestALimitCanComeAndGo(t *testing.T) {
	chosen := debug.SetMemoryLimit(-1)
	watching(t, machineWith("max"), func(c *Container, setLimit func(uint64)) {
		require.True(t, c.CanGrow(500<<20))
		setLimit(400 << 20)
		require.False(t, c.CanGrow(500<<20))
		require.Less(t, debug.SetMemoryLimit(-1), chosen)
		setLimit(0)
		require.True(t, c.CanGrow(500<<20))
		require.Equal(t, chosen, debug.SetMemoryLimit(-1))
	})
}

func TestMemoryHighIsALimit(t *testing.T) {
	watching(t, machineWith(fmt.Sprint(400<<20)), func(c *Container, _ func(uint64)) {
		require.True(t, c.CanGrow(100<<20))
		require.False(t, c.CanGrow(500<<20))
	})
}

func TestUntouchedMemoryTakesNoRoom(t *testing.T) {
	defer debug.FreeOSMemory()
	reserved := make([]byte, 1<<30)
	runtime.GC()
	watching(t, machineWith("max"), func(c *Container, setLimit func(uint64)) {
		setLimit(400 << 20)
		require.True(t, c.CanGrow(300<<20))
		require.False(t, c.CanGrow(600<<20))
		require.Greater(t, debug.SetMemoryLimit(-1), int64(1<<30+300<<20), "the room for garbage")
	})
	runtime.KeepAlive(reserved)
}

func TestOnlyLastingReservationsCount(t *testing.T) {
	t.Parallel()
	var r reservation
	require.Zero(t, r.update(300<<20, 100<<20, 200<<20), "swapped pages were touched")
	for range 9 {
		require.Zero(t, r.update(300<<20, 100<<20, 0))
	}
	require.EqualValues(t, 200<<20, r.update(300<<20, 100<<20, 0))
	require.EqualValues(t, 50<<20, r.update(300<<20, 250<<20, 0))
	require.Zero(t, r.update(300<<20, 0, 0))
}
