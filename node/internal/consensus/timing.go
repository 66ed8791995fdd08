package consensus

import (
	"fmt"
	"time"
)

// RaftProfile names a set of timeouts. All nodes of a cluster should use the same profile.
type RaftProfile string

// The profiles differ in how quickly the cluster replaces a leader that is paused or unreachable,
// and therefore in how long a leader's CPU can be busy without losing leadership. With every
// profile, the cluster immediately replaces a leader whose process has ended.
const (
	// RaftFast is for machines in one room with spare CPU cores.
	RaftFast RaftProfile = "fast"
	// RaftDefault is for machines in one region, even with busy CPU cores.
	RaftDefault RaftProfile = "default"
	// RaftSlow is for machines that are far apart or shared with other programs.
	RaftSlow RaftProfile = "slow"
)

// Timing is a set of timeouts.
type Timing struct {
	// Heartbeat, at least 50 ms, is how long the leader can be silent before its followers ask each
	// other whether it is lost. The leader sends at least three heartbeats in that time. If the
	// followers don't agree, Raft's own timeout applies, which is random and 1.5 to 4.5 times as
	// long.
	Heartbeat time.Duration
	// Election is the minimum time that a candidate waits for votes before it tries again, or 1.5
	// times Heartbeat if that is longer. The actual time is random, up to twice the minimum.
	// Election must be between Heartbeat and 1 min.
	Election time.Duration
	// Lease is how long a leader keeps leading without a response from a quorum. It must be between
	// half of Heartbeat and Heartbeat.
	Lease time.Duration
}

// raft returns the timeouts for Raft itself. They are longer, so that watchLeader acts first.
func (t Timing) raft() (heartbeat, election time.Duration) {
	heartbeat = t.Heartbeat * 3 / 2
	return heartbeat, max(heartbeat, t.Election)
}

const (
	minHeartbeat = 50 * time.Millisecond
	maxElection  = time.Minute
)

// Timing returns the profile's timeouts, or an error that lists the valid profiles.
func (p RaftProfile) Timing() (Timing, error) {
	const ms = time.Millisecond
	switch p {
	case RaftFast:
		return Timing{Heartbeat: 200 * ms, Election: 300 * ms, Lease: 150 * ms}, nil
	case RaftDefault:
		// The lease is as long as Check allows. While a node is away, one pause of a busy follower can use it up.
		return Timing{Heartbeat: 500 * ms, Election: 750 * ms, Lease: 500 * ms}, nil
	case RaftSlow:
		return Timing{Heartbeat: 2000 * ms, Election: 3000 * ms, Lease: 1500 * ms}, nil
	default:
		return Timing{}, fmt.Errorf("raft profile %q: must be %s, %s or %s", p, RaftFast, RaftDefault, RaftSlow)
	}
}

// Check returns an error that names the first timeout outside of its valid range.
func (t Timing) Check() error {
	switch {
	case t.Heartbeat < minHeartbeat:
		return fmt.Errorf("heartbeat time-out of %s: must be at least %s", t.Heartbeat, minHeartbeat)
	case t.Election < t.Heartbeat:
		return fmt.Errorf("election time-out of %s: must be at least the heartbeat time-out, %s",
			t.Election, t.Heartbeat)
	case t.Election > maxElection:
		return fmt.Errorf("election time-out of %s: must be at most %s", t.Election, maxElection)
	// Raft waits up to a fifth of its own timeout between heartbeats, which is 0.3 times Heartbeat. The lease
	// must cover that and the round trip.
	case t.Lease < t.Heartbeat/2:
		return fmt.Errorf("leader lease of %s: must be at least half of the heartbeat time-out, %s: "+
			"the leader would step down between two heartbeats", t.Lease, t.Heartbeat)
	// After Heartbeat, the followers may elect another leader. Reads would still be correct, because they ask
	// the voters instead of relying on the lease.
	case t.Lease > t.Heartbeat:
		return fmt.Errorf("leader lease of %s: must be at most the heartbeat time-out, %s: "+
			"there would be two leaders for a while", t.Lease, t.Heartbeat)
	}
	return nil
}
