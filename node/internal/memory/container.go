package memory

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/oncelog/oncelog/httpapi/sleep"
)

const (
	// A container also pays for the program's code, for the kernel's buffers, and for page tables. So the process
	// leaves marginBytes unused, plus one byte in marginShare.
	marginBytes = 16 << 20
	marginShare = 128
	// watchInterval is how often the memory outside of the heap is measured.
	watchInterval = 100 * time.Millisecond
	// limitInterval is how often the container's limit is read, because it can change while the process runs.
	limitInterval = 10 * time.Second
	// leastGarbage is the room for garbage that the heap always gets. With less, the collector would never rest.
	leastGarbage = 16 << 20
)

// Container keeps the process below the limit at which Linux would kill it. The zero value knows no limit.
type Container struct {
	// heapBytes is what the limit leaves for Go's heap, or 0.
	heapBytes atomic.Int64
}

// Watch makes Go collect garbage before the container is full, until ctx ends. Otherwise, garbage grows in
// proportion to the live heap, whatever the container allows. Without a limit, Watch returns immediately.
func (c *Container) Watch(ctx context.Context) {
	defer c.heapBytes.Store(0)
	defer goLimit.lowerTo(0)
	var limit uint64
	for ctx.Err() == nil {
		// A read can fail under load, for example without a free file descriptor. The last limit then still applies.
		if current, err := memlimit.FromCgroup(); err == nil || errors.Is(err, memlimit.ErrNoLimit) {
			limit = current
		}
		if limit == 0 {
			return
		}
		for range limitInterval / watchInterval {
			h := readHeap()
			c.heapBytes.Store(leftForHeap(int64(limit), residentBytes(), h.mapped))
			goLimit.lowerTo(max(c.heapBytes.Load(), h.live+leastGarbage))
			if !sleep.For(ctx, watchInterval) {
				return
			}
		}
	}
}

// leftForHeap returns how large the heap may become. It's in whole MiB, so that it rarely changes.
func leftForHeap(limit, resident, heap int64) int64 {
	// Pages that nobody has written yet are part of the heap, but aren't resident.
	outside := max(resident-heap, 0)
	left := limit - marginBytes - limit/marginShare - outside
	return max(left>>20, 1) << 20
}

// HasRoom reports whether the live heap can grow by some bytes. It collects the garbage before it returns false.
func (c *Container) HasRoom(bytes int) bool {
	most := c.heapBytes.Load()
	if most == 0 || readHeap().used+int64(bytes) <= most {
		return true
	}
	runtime.GC()
	return readHeap().used+int64(bytes) <= most
}

// residentBytes returns the memory of this process that Linux can't reclaim, or 0 if that is unknown.
func residentBytes() int64 {
	text, _ := os.ReadFile("/proc/self/statm")
	var size, resident, fromFiles int64
	if _, err := fmt.Sscan(string(text), &size, &resident, &fromFiles); err != nil {
		return 0
	}
	return (resident - fromFiles) * int64(os.Getpagesize())
}

// heap describes all memory that Go manages. mapped is what Go has from the system, used leaves out the free pages,
// and live is what the last collection has kept.
type heap struct{ mapped, used, live int64 }

func readHeap() heap {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/gc/heap/live:bytes"},
	}
	metrics.Read(samples)
	bytes := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	mapped := bytes(0) - bytes(1)
	return heap{mapped: mapped, used: mapped - bytes(2), live: bytes(3)}
}

// goLimit is Go's memory limit, which all nodes in a process share with their program.
var goLimit sharedLimit

type sharedLimit struct {
	// mu guards chosen, the limit from GOMEMLIMIT or from the program, and set, the last one from lowerTo.
	mu          sync.Mutex
	chosen, set int64
}

// lowerTo sets the limit, but never above the chosen one. 0 restores the chosen limit.
func (l *sharedLimit) lowerTo(bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noticeChoice()
	if wanted := lowerLimit(l.chosen, bytes); wanted != l.set {
		l.set = wanted
		debug.SetMemoryLimit(wanted)
	}
}

// ofProgram returns the limit as if lowerTo had never been called.
func (l *sharedLimit) ofProgram() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noticeChoice()
	return l.chosen
}

func (l *sharedLimit) noticeChoice() {
	if current := debug.SetMemoryLimit(-1); current != l.set { // a negative value changes nothing
		l.chosen, l.set = current, current
	}
}
