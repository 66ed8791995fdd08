package monitor

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/oncelog/oncelog/node/internal/membership"
)

const (
	// latencyBuckets is the number of buckets. Bucket 0 is for latencies up to shortestLatency. The
	// limit of each further bucket is higher by a factor of 2^(1/bucketsPerOctave), which is 19%.
	latencyBuckets   = 80
	bucketsPerOctave = 4
	shortestLatency  = 100 * time.Microsecond
)

// Publications measures how long clients wait until their events are acknowledged.
type Publications struct {
	// Term returns the current leader's term, or 0 if no leader is known.
	Term func() uint64

	// mu guards the fields below.
	mu        sync.Mutex
	latencies [latencyBuckets]uint64
	// waiting is the number of waiting publications. since is when the last publication was
	// acknowledged, or when the first waiting one began, if that was later. term is the leader's
	// term at that time.
	waiting int
	since   time.Time
	term    uint64
	// For gapTerm and gap, see membership.Publishing.
	gapTerm uint64
	gap     time.Duration
}

// Begin records that a publication starts to wait. It returns the current time.
func (p *Publications) Begin() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if p.waiting == 0 {
		p.since = now
		if term := p.Term(); term != 0 {
			p.term = term
		}
	}
	p.waiting++
	return now
}

// End records that the publication that started at begin has stopped waiting. acknowledged reports
// whether its events are stored.
func (p *Publications) End(begin time.Time, acknowledged bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting--
	if !acknowledged {
		return
	}
	now := time.Now()
	p.latencies[bucketOf(now.Sub(begin))]++
	if term := p.Term(); term != 0 && term != p.term {
		if p.term != 0 {
			p.gapTerm = term
			p.gap = now.Sub(p.since)
		}
		p.term = term
	}
	p.since = now
}

// Status returns the measurements that this node shares with the others.
func (p *Publications) Status() membership.Publishing {
	p.mu.Lock()
	defer p.mu.Unlock()
	used := latencyBuckets
	for used > 0 && p.latencies[used-1] == 0 {
		used--
	}
	return membership.Publishing{
		Latencies: slices.Clone(p.latencies[:used]), GapTerm: p.gapTerm, Gap: p.gap,
		Waiting: p.waiting > 0 && p.Term() != p.term,
	}
}

func bucketOf(d time.Duration) int {
	if d <= shortestLatency {
		return 0
	}
	octaves := math.Log2(float64(d) / float64(shortestLatency))
	return min(int(math.Ceil(octaves*bucketsPerOctave)), latencyBuckets-1)
}

// quantile returns the latency that a share q of the publications doesn't exceed, with an accuracy
// of about 10%. It returns 0 if there are no publications.
func quantile(counts []uint64, q float64) time.Duration {
	var all, seen uint64
	for _, n := range counts {
		all += n
	}
	for i, n := range counts {
		seen += n
		if n > 0 && float64(seen) >= q*float64(all) {
			return time.Duration(float64(shortestLatency) * math.Exp2((float64(i)-0.5)/bucketsPerOctave))
		}
	}
	return 0
}
