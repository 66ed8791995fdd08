package httpapi

import (
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/internal/conns"
)

// newRequestCounter returns the counter of requests. Alerts watch how often events are rejected.
// Prometheus doesn't notice the increase from a missing series to its first value, so these series
// start at 0.
func newRequestCounter() *prometheus.CounterVec {
	requests := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "oncelog_http_requests_total",
		Help: "Completed requests, by documented path and status.",
	}, []string{"path", "code"})
	paths := []string{
		"/publish", "/publish/batch", "/holds", "/holds/batch", "/inbox/{name}",
		"/v1/logs", "/_bulk", "/elasticsearch/_bulk", "/elasticsearch/{index}/_bulk",
	}
	for _, path := range paths {
		for _, status := range []int{
			200, 400, 401, 402, 403, 404, 405, 406, 408, 413, 415, 421, 422, 429, 500, 503, 507,
		} {
			requests.WithLabelValues(path, strconv.Itoa(status))
		}
	}
	return requests
}

// recordRejected counts an event that is rejected while the rest of its request is stored, and logs
// at most one per minute. Such a request still gets 200, so the counter of requests doesn't show
// it, and its client may not read the details. place is where the event is in the request.
func (s *Server) recordRejected(r *http.Request, place string, fault oncelog.FieldError) {
	s.cfg.OnInvalid()
	s.logRejected(r, place, fault)
}

// quotesPayload matches the faults of a schema that contain names from the payload. A name can be
// personal data, and no erasure reaches the node's output.
var quotesPayload = regexp.MustCompile(`^/?payload(/| contains the name)`)

// logRejected is recordRejected without the counting.
func (s *Server) logRejected(r *http.Request, place string, fault oncelog.FieldError) {
	if skipped, ok := s.rejections.Allow(time.Minute); ok {
		reason := strings.TrimSpace(fault.Pointer + " " + fault.Detail)
		if quotesPayload.MatchString(reason) {
			reason = "the payload doesn't match its schema"
		}
		s.cfg.Logger.Warn("an event was rejected", "client", r.RemoteAddr, "path", r.URL.Path, "at", place,
			"error", fmt.Sprintf("%.200s", reason), "not_logged", skipped)
	}
}

// Collectors returns the metrics of the server, to be registered with [Config.Metrics].
func (s *Server) Collectors() []prometheus.Collector {
	connections := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "oncelog_http_connections",
		Help: "Open connections to the API, of 2,048 at most.",
	}, func() float64 { return float64(s.conns.Count()) })
	followers := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "oncelog_http_followers",
		Help: "Live streams of events and requests that wait for one, of 1,024 at most.",
	}, func() float64 { return float64(len(s.waitingReaders)) })
	return []prometheus.Collector{s.requests, connections, followers, s.slowQueries}
}

// metrics handles GET /metrics.
func (s *Server) metrics(w http.ResponseWriter, r *http.Request) error {
	if s.cfg.Metrics == nil {
		return oncelog.ErrNotFound
	}
	extendWrite(http.NewResponseController(w), s.readPatience())
	s.cfg.Metrics.ServeHTTP(w, r)
	return nil
}

// statusWriter remembers the status of a response, for count.
type statusWriter struct {
	http.ResponseWriter
	peer     *conns.Peer
	draining *atomic.Bool
	// status is 200 until a handler sets it, as in net/http.
	status int
	// begun is set once the header was sent.
	begun bool
}

// WriteHeader implements [http.ResponseWriter].
func (w *statusWriter) WriteHeader(status int) {
	w.status = status
	w.begun = true
	if w.draining.Load() {
		w.Header()["Connection"] = []string{"close"}
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements [io.Writer].
func (w *statusWriter) Write(b []byte) (int, error) {
	if !w.begun {
		w.WriteHeader(w.status)
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap returns the server's own writer to an [http.ResponseController].
func (w *statusWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// count counts a request after its response. Paths without a route are counted together, because
// clients can make up any number of them.
func (s *Server) count(e *endpoint, status int) {
	path := "other"
	if e != nil {
		path = e.path
	}
	s.requests.WithLabelValues(path, strconv.Itoa(status)).Inc()
}
