package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// applyInterval is the shortest time between two transactions of a follower that gets small entries.
	applyInterval = 4 * time.Millisecond
	// smallRequest is the size below which the entries of a request cost less than a transaction.
	smallRequest = 64 << 10
)

// commitPacer makes a busy follower apply several entries in one transaction of its store. Each request tells it
// that the previous entry is committed, and a transaction for each would take CPU time from the commits
// that publishers wait for. Nobody waits for a follower to apply, except readers:
//
//   - A linearizable read brings the commit index itself (learnCommit), so it never waits longer.
//   - Stale reads, streams and workers get an entry with the first request after applyInterval, or from
//     announceCommits if there is none.
type commitPacer struct {
	// mu guards passed, which is when a request last kept its commit index.
	mu     sync.Mutex
	passed time.Time
}

// postpone removes the commit index from a request with small entries, if another one has kept it just before.
// That is always safe, because Raft ignores a commit index below its own.
func (p *commitPacer) postpone(request *raft.AppendEntriesRequest, now time.Time) {
	if len(request.Entries) == 0 || size(request) >= smallRequest {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.passed) < applyInterval {
		request.LeaderCommitIndex = 0
		return
	}
	p.passed = now
}
