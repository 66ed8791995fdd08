package httpapi

import "net/http"

// leaderHeader marks the leader's responses to publications. It doesn't name the leader in the
// responses of followers, because only the client knows its address for each node.
const leaderHeader = "Oncelog-Leader"

var headerTrue = []string{"true"}

// markLeader sets leaderHeader if this node is the leader.
func (s *Server) markLeader(w http.ResponseWriter) {
	if s.log.IsLeader() {
		w.Header()[leaderHeader] = headerTrue
	}
}
