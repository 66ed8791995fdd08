package ingest

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/oncelog/oncelog/raftfsm"
)

// The limits in bytes suit a state machine that applies several MiB per second. If each event costs a disk read, it's
// fifty times slower, and the same bytes keep it busy for longer than a request may take. So these times limit them too.
const (
	// entryTime limits the work that is joined into one batch or entry, because a check has to wait for all of it.
	entryTime = 250 * time.Millisecond
	// lightTime limits the work that counts as a light load, and the work in the log. The log must also have enough for
	// the state machine to stay busy during a commit.
	lightTime = time.Second
	// leastBytes is the floor of these limits, and their value until the rate is known.
	leastBytes = 64 << 10
	// sampleBytes is the smallest write that counts. A smaller write mostly measures fixed costs. Commands that are
	// joined up to leastBytes reach it, so a rate that is too low corrects itself.
	sampleBytes = leastBytes / 2
	// recentSamples is how many writes the rate covers. With more, it would notice a slowdown later.
	recentSamples = 4
	// rateMemory is how long a rate lasts without a new sample. The next load may have other events, or meet a colder cache.
	rateMemory = 10 * time.Second
)

// rate is in bytes per second.
type rate float64

const unlimited rate = math.MaxFloat64

func rateOf(bytes int64, took time.Duration) rate {
	if took <= 0 {
		return unlimited
	}
	return rate(float64(bytes) / took.Seconds())
}

// bytesIn returns how many bytes are applied in some time, but at least leastBytes and at most a limit.
func (r rate) bytesIn(d time.Duration, limit int64) int64 {
	return int64(min(max(float64(r)*d.Seconds(), leastBytes), float64(limit)))
}

// joinedBytes returns the size up to which large requests or commands are joined.
func (r rate) joinedBytes() int { return int(r.bytesIn(entryTime, raftfsm.MaxCommandBytes)) }

// timeFor returns how long some bytes take to apply. The rate must not be 0.
func (r rate) timeFor(bytes int64) time.Duration {
	return time.Duration(float64(bytes) / float64(r) * float64(time.Second))
}

// datedRate is a rate and the time of its measurement.
type datedRate struct {
	rate rate
	at   time.Time
}

// recent returns the rate, or 0 if it's too old.
func (d datedRate) recent(now time.Time) rate {
	if now.Sub(d.at) > rateMemory {
		return 0
	}
	return d.rate
}

// ApplyRate measures how fast a node's state machine applies large entries. Unlike the time of a commit, that leaves out
// the waits for disks, links and elections, which smaller entries wouldn't shorten. The zero value is ready to use.
type ApplyRate struct {
	// samples has the latest writes, the oldest first. Only Note uses it.
	samples []sample
	latest  atomic.Pointer[measurement]
}

type measurement struct {
	datedRate
	// isConfirmed means that it has several samples. A single one may have been a stall.
	isConfirmed bool
}

type sample struct {
	bytes int64
	took  time.Duration
}

// Note records how long the state machine took for entries of some total size. Only one goroutine may call it.
func (a *ApplyRate) Note(bytes int, took time.Duration) {
	if bytes < sampleBytes {
		return
	}
	now := time.Now()
	if a.recent(now.Add(-took)) == 0 {
		a.samples = nil
	}
	a.samples = append(a.samples, sample{int64(bytes), took})
	a.samples = a.samples[max(0, len(a.samples)-recentSamples):]
	a.latest.Store(&measurement{datedRate{rateWithoutStall(a.samples), now}, len(a.samples) > 1})
}

// rateWithoutStall leaves out the write that lowers the rate most, because one stall doesn't make a state machine slow.
// That isn't always the longest write, because their sizes differ.
func rateWithoutStall(samples []sample) rate {
	var sum sample
	for _, s := range samples {
		sum.bytes += s.bytes
		sum.took += s.took
	}
	best := rateOf(sum.bytes, sum.took)
	if len(samples) == 1 {
		return best
	}
	for _, s := range samples {
		best = max(best, rateOf(sum.bytes-s.bytes, sum.took-s.took))
	}
	return best
}

// isConfirmed reports whether the rate is known, and isn't from a single write.
func (a *ApplyRate) isConfirmed(now time.Time) bool {
	if a == nil {
		return true
	}
	latest := a.latest.Load()
	return latest != nil && latest.isConfirmed && latest.recent(now) > 0
}

// recent returns the rate, or 0 if it's unknown. If nothing measures it, it's unlimited.
func (a *ApplyRate) recent(now time.Time) rate {
	if a == nil {
		return unlimited
	}
	latest := a.latest.Load()
	if latest == nil {
		return 0
	}
	return latest.recent(now)
}
