package ingest

import "time"

const (
	// reservedShare is the part of the memory for events that small requests get on top of it.
	reservedShare = 64
	// claimTime is how long a claim lasts if its request doesn't return.
	claimTime = 2 * overloadTime
)

// fits reports whether there is memory for another request. The caller must hold mu.
//
// Invariant: both queues of events together have at most small.limit. So large requests always leave the reserve.
func (p *Proposer) fits(q *queue, size int64, now time.Time) bool {
	if q == &p.operations {
		return q.pending+size <= q.limit
	}
	free, reserve := p.small.limit-p.small.pending-p.large.pending, p.small.limit-p.large.limit
	if q == &p.small && q.pending+size > reserve {
		free -= p.claim.bytesAt(now)
	}
	return size <= free && q.pending+size <= q.limit
}

// claim is the memory that small requests must leave for the retry of a large request that didn't fit. Otherwise, they
// could take each byte that becomes free.
type claim struct {
	bytes int64
	until time.Time
}

func (c claim) bytesAt(now time.Time) int64 {
	if now.After(c.until) {
		return 0
	}
	return c.bytes
}

// claimMemory records a request that didn't fit, if it's the largest such request. The caller must hold mu.
func (p *Proposer) claimMemory(q *queue, size int64, now time.Time) {
	if q == &p.large && size >= p.claim.bytesAt(now) {
		p.claim = claim{bytes: size, until: now.Add(claimTime)}
	}
}
