package consensus

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// applyInterval is how long a follower collects small committed entries before it applies them.
	applyInterval = 4 * time.Millisecond
	// smallRequest is the size below which the entries of a request cost less than a transaction.
	smallRequest = 64 << 10
)

// commitPacer makes a busy follower apply several entries in one transaction of its store. Each request tells it
// that the previous entry is committed, and a transaction for each would take CPU time from the commits
// that publishers wait for.
//
// Stale reads, streams and workers on the follower see an entry up to applyInterval later. A linearizable read
// brings the commit index itself (learnCommit).
type commitPacer struct {
	// mu guards the fields below.
	mu sync.Mutex
	// passed is when a request last kept its commit index.
	passed time.Time
	// withheld has the last commit index that was removed since then, and timer delivers it. Both are nil if
	// there is none.
	withheld *raft.AppendEntriesRequest
	timer    *time.Timer
}

// postpone removes the commit index from a request with small entries, if another one has kept it just before.
// That is always safe, because Raft ignores a commit index below its own.
//
// If no later request brings the index in time, postpone calls deliver with the request that the leader could
// have sent next, without entries. The leader may not send one for long, for example if its disk stalls.
func (p *commitPacer) postpone(request *raft.AppendEntriesRequest, deliver func(*raft.AppendEntriesRequest)) {
	if len(request.Entries) == 0 || size(request) >= smallRequest {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); now.Sub(p.passed) >= applyInterval {
		p.passed = now
		p.forget()
		return
	}
	late, last := *request, request.Entries[len(request.Entries)-1]
	late.Entries, late.PrevLogEntry, late.PrevLogTerm = nil, last.Index, last.Term
	request.LeaderCommitIndex = 0
	p.withheld = &late
	if p.timer == nil {
		p.timer = time.AfterFunc(applyInterval, func() { p.release(deliver) })
	}
}

// release delivers the withheld commit index, unless a request has just brought it.
func (p *commitPacer) release(deliver func(*raft.AppendEntriesRequest)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.withheld != nil {
		deliver(p.withheld)
	}
	p.forget()
}

// forget drops the withheld commit index. The caller must hold mu.
func (p *commitPacer) forget() {
	if p.timer != nil {
		p.timer.Stop()
	}
	p.withheld, p.timer = nil, nil
}
