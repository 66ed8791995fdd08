package memory

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/oncelog/oncelog/internal/sleep"
)

const (
	// A container also pays for the program's code, for the kernel's buffers, and for page tables. So the process
	// leaves marginBytes unused, plus one byte in marginShare.
	marginBytes = 16 << 20
	marginShare = 128
	// watchInterval is how often the memory outside of the heap is measured.
	watchInterval = 100 * time.Millisecond
	// limitInterval is how often the container's limit is read, because it can change while the process runs.
	limitInterval = time.Second
	// leastGarbage is the room for garbage that the heap always gets. With less, the collector would never rest.
	leastGarbage = 16 << 20
)

// Container keeps the process below the limit at which Linux would kill or throttle it. The zero value knows no limit.
type Container struct {
	// heapBytes is what the limit leaves for Go's heap, or 0.
	heapBytes atomic.Int64
}

// Watch makes Go collect garbage before the container is full, until ctx ends. Otherwise, garbage grows in
// proportion to the live heap, whatever the container allows.
func (c *Container) Watch(ctx context.Context) { c.watch(ctx, os.DirFS("/"), memlimit.FromCgroup) }

// watch is Watch with the root of the file system, and the source of the limit at which Linux kills.
func (c *Container) watch(ctx context.Context, root fs.FS, killedAbove func() (uint64, error)) {
	defer c.release()
	var hard int64
	var reserved reservation
	for ctx.Err() == nil {
		// A read can fail under load, for example without a free file descriptor. The last limit then still applies.
		if current, err := killedAbove(); err == nil || errors.Is(err, memlimit.ErrNoLimit) {
			hard = int64(current)
		}
		limit := lowerLimit(hard, throttledAbove(root))
		if limit == 0 {
			c.release()
			reserved = nil
			sleep.For(ctx, limitInterval)
			continue
		}
		for range limitInterval / watchInterval {
			h := readHeap()
			resident, swapped := readUsage(root)
			untouched := reserved.update(h.mapped, resident, swapped)
			c.heapBytes.Store(leftForHeap(limit, resident, h.mapped) + untouched)
			// The collector aims 3% below its limit. For a large reservation, that would be all the room there is.
			goLimit.lowerTo(max(c.heapBytes.Load(), h.live+leastGarbage) + untouched/32)
			if !sleep.For(ctx, watchInterval) {
				return
			}
		}
	}
}

// release forgets the limit.
func (c *Container) release() {
	if c.heapBytes.Swap(0) != 0 {
		goLimit.lowerTo(0)
	}
}

// reservation finds the part of the heap that the program has allocated, but doesn't touch. Linux doesn't charge for
// it. The list has the latest measurements.
type reservation []int64

// update adds a measurement, and returns the bytes that have stayed untouched for a second, in whole MiB. A table that
// was only just allocated is about to be filled, so it must count as used.
func (r *reservation) update(heap, resident, swapped int64) (untouched int64) {
	const kept = int(time.Second / watchInterval)
	if resident > 0 { // or else the measurement has failed
		untouched = max(heap-resident-swapped, 0)
	}
	*r = append(*r, untouched)
	*r = (*r)[max(0, len(*r)-kept):]
	return slices.Min(*r) >> 20 << 20
}

// leftForHeap returns how large the heap may become. It's in whole MiB, so that it rarely changes.
func leftForHeap(limit, resident, heap int64) int64 {
	// Pages that nobody has written yet are part of the heap, but aren't resident.
	outside := max(resident-heap, 0)
	left := limit - marginBytes - limit/marginShare - outside
	return max(left>>20, 1) << 20
}

// CanGrow reports whether the live heap can grow by some bytes. It collects the garbage before it returns false.
func (c *Container) CanGrow(bytes int) bool {
	most := c.heapBytes.Load()
	if most == 0 || readHeap().used+int64(bytes) <= most {
		return true
	}
	runtime.GC()
	return readHeap().used+int64(bytes) <= most
}

// readUsage returns the memory of this process that Linux can't reclaim, and what it has swapped out. Each is 0 if it's
// unknown.
func readUsage(root fs.FS) (resident, swapped int64) {
	text, _ := fs.ReadFile(root, "proc/self/statm")
	var size, pages, fromFiles int64
	if _, err := fmt.Sscan(string(text), &size, &pages, &fromFiles); err != nil {
		return 0, 0
	}
	text, _ = fs.ReadFile(root, "proc/self/status")
	_, kibibytes, _ := strings.Cut(string(text), "VmSwap:")
	_, _ = fmt.Sscan(kibibytes, &swapped)
	return (pages - fromFiles) * int64(os.Getpagesize()), swapped << 10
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
