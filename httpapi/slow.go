package httpapi

import "net/http"

// slowReporter is a [Log] that compares its node's speed with that of the others.
type slowReporter interface {
	// IsSlow reports whether another node would respond much sooner. It never waits.
	IsSlow() bool
}

// slowHeader asks clients to prefer other nodes for a while.
const slowHeader = "Oncelog-Slow"

// markSlow sets slowHeader if this node is slow.
func (s *Server) markSlow(w http.ResponseWriter) {
	if s.backend.IsSlow() {
		w.Header()[slowHeader] = headerTrue
	}
}
