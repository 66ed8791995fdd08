//go:build long

package packages

import (
	"net/http"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASlowScanIsNotRepeated(t *testing.T) {
	each(t, func(s *scene) {
		fillBalance(s.T, s.nodes, s.name)
		s.setHedging(true)
		for path, scan := range map[string]func(){
			"GET /meters":    func() { s.log.call("meter_totals", s.name).ok() },
			"GET /aggregate": func() { s.log.call("aggregate", with{"topics": s.name}).ok() },
			"GET /events":    func() { s.log.call("events", with{"topics": s.name, "where": "a"}).object().call("take", 1).ok() },
		} {
			// On a busy machine, a check can be late, which rightly repeats the scan.
			s.await("a scan is sent once: "+path, func() bool {
				s.front.set(func(w http.ResponseWriter, r *http.Request, node http.Handler) {
					if r.URL.Path != "/readyz" {
						delay(2*briefly)(w, r, node)
					}
				})
				before := len(s.front.attempts(path))
				scan()
				return len(s.front.attempts(path)) == before+1
			})
		}
	})
}

func TestAScanLeavesAStalledNode(t *testing.T) {
	each(t, func(s *scene) {
		s.setHedging(true)
		for _, f := range []fault{freeze, inTurn(freeze, pass, respond(503, `{"detail":"no leader"}`))} {
			s.front.set(oneNode(f))
			s.log.call("aggregate", with{"topics": s.name}).ok()
		}
	})
}

// A node that is cut off ends a wait as if there were no events. If the next request waited too, the client
// would need a second longer to notice.
func TestAnEmptyWaitIsFollowedByARequestThatDoesNotWait(t *testing.T) {
	each(t, func(s *scene) {
		taken := s.log.call("events", with{"topics": s.name, "follow": true}).object().begin("take", 1)
		worker := s.driver.call("worker", s.log.id, s.name, with{"topics": []string{s.name + ".none"}}).object()
		waits := regexp.MustCompile(`wait=1|"wait": ?1`)
		for _, line := range []string{"GET /events", "POST /consumers"} {
			s.await("some requests", func() bool { return len(s.front.attempts(line)) >= 6 })
			pattern := ""
			for _, a := range s.front.attempts(line) {
				pattern += text("%t ", waits.MatchString(a.query+a.body))
			}
			require.Contains(s, pattern, "true false true", line)
		}
		worker.call("stop").ok()
		worker.call("end").ok()
		s.log.call("publish", s.name, obj{}).stores()
		taken().ok()
	})
}

func TestAStaleReaderNeedsNoMajority(t *testing.T) {
	each(t, func(s *scene) {
		taken := s.log.call("events", with{"topics": s.name, "follow": true, "consistency": "stale"}).object().begin("take", 1)
		s.await("a second request", func() bool { return len(s.front.attempts("GET /events")) >= 2 })
		s.log.call("publish", s.name, obj{}).stores()
		taken().ok()
		for _, a := range s.front.attempts("GET /events") {
			require.Contains(s, a.query, "consistency=stale")
		}
	})
}
