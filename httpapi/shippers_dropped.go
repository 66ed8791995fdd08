package httpapi

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/loglimit"
)

// warnOfDrop logs a status that a retry doesn't fix. The shipper drops the whole request, or retries
// it forever, and may not tell anyone. Each status has its own limit, so that a client with a wrong
// token doesn't hide another client's problem.
func (s *Server) warnOfDrop(r *http.Request, status int, reason string) {
	limiter, _ := s.droppedRequests.LoadOrStore(status, new(loglimit.Limiter))
	if skipped, ok := limiter.(*loglimit.Limiter).Allow(time.Minute); ok {
		s.cfg.Logger.Warn("a request with logs was rejected", "client", r.RemoteAddr,
			"path", fmt.Sprintf("%.200s", r.URL.Path), "status", status, "error", fmt.Sprintf("%.300s", reason),
			"not_logged", skipped)
	}
}

// isStrayShipment reports whether a request outside of the routes for shippers probably comes from
// a shipper with a wrong address. The Collector appends /v1/logs to an endpoint that may already end
// with it, and an SDK appends nothing to an endpoint that may lack it.
func isStrayShipment(r *http.Request) bool {
	return isWrite(r) && (strings.HasSuffix(r.URL.Path, "/v1/logs") || strings.HasSuffix(r.URL.Path, "/_bulk") ||
		strings.HasPrefix(r.Header.Get("Content-Type"), mediaProtobuf))
}

// failStrayShipment is [Server.fail] for a request that [isStrayShipment].
func (s *Server) failStrayShipment(w http.ResponseWriter, r *http.Request, err error) {
	if p := wire.ProblemOf(err); !p.Retryable {
		s.warnOfDrop(r, p.Status, "this isn't a path for logs; send them to /v1/logs or /elasticsearch/_bulk")
	}
	s.fail(w, r, err)
}

func isWrite(r *http.Request) bool { return r.Method == http.MethodPost || r.Method == http.MethodPut }
