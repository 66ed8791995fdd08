package client

import (
	"net/http"
	"strings"
	"time"
)

// A follower that is much slower than the other nodes reports that in its responses. When it's that node's turn,
// a request takes a detour to another node. A detour is one extra attempt ahead of the usual ones: it doesn't
// change whose turn is next, and if it fails, the request goes to the slow node without a pause.
const (
	slowHeader = "Oncelog-Slow"
	// slowTime is how long the client avoids a node after it has said that it's slow.
	slowTime = time.Minute
	// doubtTime is how long a node gets no detours after it has failed. It's short, because all nodes may
	// fail while a slow leader hands over.
	doubtTime = 3 * time.Second
)

// detour is what a request remembers between its attempts.
type detour struct {
	// bypassed is the slow node whose turn the last attempt took, or nil.
	bypassed *target
	// over is set once an attempt has failed. Retries take no detours, so that they reach every node.
	over bool
}

// route returns the node for an attempt, like [Client.choose], but with detours.
func (c *Client) route(r request) (t *target, trial bool) {
	d := r.detour
	if d == nil {
		return c.choose(r)
	}
	bypassed := d.bypassed
	d.bypassed = nil
	if d.over && bypassed != nil {
		return bypassed, false
	}
	t, trial = c.choose(r)
	// A request that can't be retried would fail with its detour.
	if trial || d.over || !c.hasOthers() || !r.repeatable() || r.isStale() {
		return t, trial
	}
	faster := c.rotation.fasterThan(t, time.Now())
	if faster == nil {
		return t, false
	}
	d.bypassed = t
	return faster, false
}

// isStale reports whether the request is a stale read, to which another node could return older data.
func (r *request) isStale() bool { return strings.Contains(r.path, "consistency=stale") }

// fasterThan returns a node that can take the turn of t. It returns nil if t isn't slow, or if no other
// node is likely to do better.
func (r *rotation) fasterThan(t *target, now time.Time) *target {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !now.Before(t.slowUntil) {
		return nil
	}
	for range r.nodes {
		other := r.nodes[r.detourTurn]
		r.detourTurn = (r.detourTurn + 1) % len(r.nodes)
		works := !other.stalled && other.skipUntil.IsZero() && !now.Before(other.doubtUntil)
		if works && !now.Before(other.slowUntil) {
			return other
		}
	}
	return nil
}

// noteSpeed records whether a node's response says that the node is slow.
func (r *rotation) noteSpeed(t *target, res *http.Response, now time.Time) {
	isSlow := res.Header.Get(slowHeader) == "true"
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case isSlow:
		t.slowUntil = now.Add(slowTime)
	case res.StatusCode < http.StatusInternalServerError: // otherwise, a proxy may have responded
		t.slowUntil = time.Time{}
	}
}

// doubt records that an attempt at a node has failed, and that another node might have succeeded.
func (r *rotation) doubt(t *target, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	t.doubtUntil = now.Add(doubtTime)
}
