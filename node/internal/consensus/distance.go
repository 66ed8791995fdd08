package consensus

import (
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// farTrip is the round trip to a follower that is far away. For nearer ones, a few large
	// requests are faster than a pipeline of small ones.
	farTrip = 10 * time.Millisecond
	// keptTrips is how many heartbeats count, about five seconds of them with the default timeouts.
	// Single ones can take long if a node is busy, so the fastest one determines the distance.
	keptTrips = 32
)

// distances measures how far away the followers are, while this node leads.
type distances struct {
	// mu guards trips.
	mu sync.Mutex
	// trips are the last heartbeats of each follower, the newest one last.
	trips map[raft.ServerID][]trip
}

// trip is a heartbeat and its response.
type trip struct {
	at   time.Time
	took time.Duration
}

// note records a heartbeat.
func (d *distances) note(id raft.ServerID, took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.trips == nil {
		d.trips = make(map[raft.ServerID][]trip)
	}
	trips := d.trips[id]
	dropped := max(0, len(trips)+1-keptTrips)
	d.trips[id] = append(trips[dropped:], trip{time.Now(), took})
}

// heard returns when a follower last responded to a heartbeat, or the zero time.
func (d *distances) heard(id raft.ServerID) time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	if trips := d.trips[id]; len(trips) > 0 {
		return trips[len(trips)-1].at
	}
	return time.Time{}
}

// far reports whether a follower is far away.
func (d *distances) far(id raft.ServerID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return isFar(d.trips[id])
}

// isFar needs a full set of slow trips, because a few may only mean that a node was busy.
func isFar(trips []trip) bool {
	return len(trips) == keptTrips && !slices.ContainsFunc(trips, func(t trip) bool { return t.took < farTrip })
}

// FollowersFar reports, on the leader, whether even the nearest follower is far away.
func (g *Group) FollowersFar() bool {
	d := &g.Transport.distances
	d.mu.Lock()
	defer d.mu.Unlock()
	far := false // a leader without followers waits for no round trip
	for _, trips := range d.trips {
		if time.Since(trips[len(trips)-1].at) > transportTimeout {
			continue // it's no longer a follower, or it's down
		}
		if !isFar(trips) {
			return false
		}
		far = true
	}
	return far
}
