package httpapi

import (
	"net/http"

	"github.com/oncelog/oncelog/httpapi/wire"
)

var okAnswer = []byte(`{"status":"ok"}`)

// livez handles GET /livez. It shows that the process responds, not that the log works. Health
// checks only look at the status, so livez and readyz ignore the Accept header.
func (s *Server) livez(w http.ResponseWriter, _ *http.Request) error {
	// Another server can keep running the handler after the node has stopped.
	if s.closed.Load() {
		return notNow(http.StatusServiceUnavailable, wire.CodeNotReady, "the node is closed")
	}
	s.write(w, http.StatusOK, jsonType, okAnswer)
	return nil
}

// readyz handles GET /readyz.
func (s *Server) readyz(w http.ResponseWriter, r *http.Request) error {
	err := errStopping
	if !s.draining.Load() {
		err = s.withTimeout(r, s.log.Ready)
	}
	if err != nil && !s.maySeeReasons(r) {
		err = errNotReady
	}
	if err != nil {
		return notNow(http.StatusServiceUnavailable, wire.CodeNotReady, "%v", err)
	}
	s.write(w, http.StatusOK, jsonType, okAnswer)
	return nil
}
