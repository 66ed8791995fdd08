package client

import (
	"slices"
	"sync"
	"time"
)

// skipTime is how long the client skips a node that didn't respond, before one request tries it
// again.
const skipTime = 500 * time.Millisecond

// target is one node.
type target struct {
	// base is the URL of the node's API, without a path.
	base string
	// authorization is the Authorization header, or nil if the node gets none.
	authorization []string
	// withheld is set if the client has a token that it doesn't send to the node.
	withheld bool
	// proxy describes the proxy of the environment that the client uses for the node, or is "".
	proxy string

	// rotation.mu guards the fields below.

	// skipUntil is when the client tries a node again that didn't respond. It is zero if the node
	// responds.
	skipUntil time.Time
	// ordinaryUntil is when a leader that has failed can be preferred again.
	ordinaryUntil time.Time
	// slowUntil is when the client stops avoiding a node that has said that it's slow.
	slowUntil time.Time
	// doubtUntil is when a node that has failed can take a slow node's turn again.
	doubtUntil time.Time
	// misses counts how many times in a row the node didn't respond.
	misses int
	// trial is set while a request finds out whether the node responds again.
	trial bool
	// untrusted reports whether the last connection failed because of the node's certificate.
	untrusted bool
	// stalled is set from when the node has kept a request waiting without success, until it passes a check.
	stalled   bool
	stalledAt time.Time
	// check is the node's latest check, or nil.
	check *check
}

// rotation selects the node for each attempt, in turn, and remembers the leader for publications. It
// skips nodes that don't respond, so that a node that is down delays only a few requests.
//
// Invariant: there is always a node to try. If all nodes are to be skipped, none is.
type rotation struct {
	nodes []*target

	// mu guards the fields below, and the state of each node.
	mu sync.Mutex
	// turn is the index of the next node.
	turn int
	// detourTurn is the index of the next node that may take a slow node's turn.
	detourTurn int
	// leader is the node that last stored a publication as the leader, or nil. The client prefers it
	// until leadsUntil.
	leader     *target
	leadsUntil time.Time
}

// leaderTime is how long the client prefers a node after its last response as the leader. A leader
// that hangs sends no error, and must not attract all new requests while the others replace it.
const leaderTime = 250 * time.Millisecond

// preferred returns the leader, or nil if the client knows none that responds.
func (r *rotation) preferred(now time.Time) *target {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !now.Before(r.leadsUntil) || r.leader == nil || r.leader.stalled || !r.leader.skipUntil.IsZero() {
		return nil
	}
	return r.leader
}

// published records how a publication at a node ended. asLeader reports whether it succeeded, and
// the node said that it is the leader.
//
// After any other end, the node's turn comes last, and it isn't preferred for a while, even if it
// stores other publications. So retries reach the other nodes, whose queues may have room.
func (r *rotation) published(t *target, now time.Time, asLeader bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case asLeader && !now.Before(t.ordinaryUntil):
		r.leader = t
		r.leadsUntil = now.Add(leaderTime)
	case !asLeader && r.leader == t:
		r.leader = nil
		r.turn = (slices.Index(r.nodes, t) + 1) % len(r.nodes)
		t.ordinaryUntil = now.Add(skipTime)
	}
}

// next returns the node for an attempt that starts now. trial reports whether the node didn't
// respond last time. After the attempt, the caller must call answered, silent or unclear.
func (r *rotation) next(now time.Time) (t *target, trial bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	anyWorks := slices.ContainsFunc(r.nodes, func(t *target) bool { return !t.stalled && t.skipUntil.IsZero() })
	for range r.nodes {
		t := r.step()
		switch {
		case t.stalled && anyWorks: // a trial would keep its caller waiting
		case t.skipUntil.IsZero():
			return t, false
		case !t.trial && !now.Before(t.skipUntil):
			t.trial = true
			return t, true
		}
	}
	return r.step(), true
}

// stalled returns the nodes that must pass a check.
func (r *rotation) stalled() (nodes []*target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.nodes {
		if t.stalled {
			nodes = append(nodes, t)
		}
	}
	return nodes
}

// stall records that a node has kept a request waiting without success.
func (r *rotation) stall(t *target, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t.stalled = len(r.nodes) > 1 // the only node gets all requests anyway
	t.stalledAt = now
}

// readmit records that a node has passed a check, and reports whether it gets requests.
func (r *rotation) readmit(t *target, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	// A node can be ready and still fail a request, whose retry must reach another node.
	if now.Sub(t.stalledAt) >= skipTime {
		t.stalled = false
	}
	return !t.stalled
}

// all returns all nodes, starting with the next in turn. Stalled nodes come last.
func (r *rotation) all() []*target {
	r.mu.Lock()
	defer r.mu.Unlock()
	var first, last []*target
	for range r.nodes {
		if t := r.step(); t.stalled {
			last = append(last, t)
		} else {
			first = append(first, t)
		}
	}
	r.step()
	return append(first, last...)
}

// step returns the next node in turn. The caller must hold mu.
func (r *rotation) step() *target {
	t := r.nodes[r.turn]
	r.turn = (r.turn + 1) % len(r.nodes)
	return t
}

// answered records that a node responded, even if with an error. It reports whether the node was
// skipped before.
func (r *rotation) answered(t *target) (isNew bool) { return r.setSkip(t, time.Time{}, false) }

// silent records that a node refused the connection, didn't respond, or has an untrusted
// certificate. It reports whether the node responded before.
func (r *rotation) silent(t *target, now time.Time, untrusted bool) (isNew bool) {
	return r.setSkip(t, now.Add(skipTime), untrusted)
}

// misses returns how many times in a row a node didn't respond, or 0 if another node may respond.
func (r *rotation) misses(t *target) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, other := range r.nodes {
		if other != t && other.skipUntil.IsZero() {
			return 0
		}
	}
	return t.misses
}

func (r *rotation) setSkip(t *target, until time.Time, untrusted bool) (isNew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isNew = t.skipUntil.IsZero() != until.IsZero()
	t.skipUntil = until
	t.trial = false
	t.untrusted = untrusted
	if until.IsZero() {
		t.misses = 0
	} else {
		t.misses++
	}
	return isNew
}

// distrustsMost reports whether the client probably has the wrong authority: no node responds, and
// more than half of them have an untrusted certificate. If only a few do, other programs may have
// taken the addresses of nodes that are down. The client never reads the authority again, so
// retries can't help.
func (r *rotation) distrustsMost() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	untrusted := 0
	for _, t := range r.nodes {
		if t.skipUntil.IsZero() {
			return false
		}
		if t.untrusted {
			untrusted++
		}
	}
	return 2*untrusted > len(r.nodes)
}

// unclear records that an attempt ended without showing whether the node responds.
func (r *rotation) unclear(t *target) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t.trial = false
}
