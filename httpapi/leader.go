package httpapi

import "net/http"

// Leader is a [Log] that knows whether its node leads the cluster. The server then tells publishers,
// who can send their events there and save a hop.
type Leader interface {
	// IsLeader reports whether this node is the leader, as far as it knows. It never waits.
	IsLeader() bool
}

// leaderHeader marks the leader's responses to publications. It doesn't name the leader in the
// responses of followers, because only the client knows its address for each node.
const leaderHeader = "Oncelog-Leader"

var headerTrue = []string{"true"}

// markLeader sets leaderHeader if this node is the leader.
func (s *Server) markLeader(w http.ResponseWriter) {
	if s.backend.IsLeader() {
		w.Header()[leaderHeader] = headerTrue
	}
}
