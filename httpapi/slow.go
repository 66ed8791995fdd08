package httpapi

import "net/http"

// slowHeader asks clients to prefer other nodes for a while.
const slowHeader = "Oncelog-Slow"

// markSlow sets slowHeader if this node is slow.
func (s *Server) markSlow(w http.ResponseWriter) {
	if s.log.IsSlow() {
		w.Header()[slowHeader] = headerTrue
	}
}
