//go:build long

package packages

import (
	"net/http"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// saysSlow passes a request on, and adds the header of a slow node to the response.
func saysSlow(w http.ResponseWriter, r *http.Request, node http.Handler) {
	w.Header().Set("Oncelog-Slow", "true")
	node.ServeHTTP(w, r)
}

// slowNextTo makes one proxy say that it's slow, and applies a fault to the others.
func slowNextTo(slow string, others fault) fault {
	return func(w http.ResponseWriter, r *http.Request, node http.Handler) {
		if r.Host == slow {
			saysSlow(w, r, node)
		} else {
			others(w, r, node)
		}
	}
}

// route returns the proxies that get requests during a call.
func (s *scene) route(call func()) (proxies []string) {
	before := len(s.front.attempts(""))
	call()
	for _, a := range s.front.attempts("")[before:] {
		proxies = append(proxies, a.proxy)
	}
	return proxies
}

func (s *scene) write() { s.log.call("publish", s.name, obj{}).stores() }

// slowDown replaces the scene's client with one whose node has said that it's slow, and returns that node.
func (s *scene) slowDown() (slow string) {
	s.log = s.client(patience / 2)
	s.front.set(saysSlow)
	route := s.route(s.write)
	slow = route[len(route)-1]
	s.front.set(slowNextTo(slow, pass))
	return slow
}

func TestOnlyStaleReadsStayWithASlowNode(t *testing.T) {
	each(t, func(s *scene) {
		slow := s.slowDown()
		reads := func(consistency string) func() {
			return func() { s.log.call("aggregate", with{"topics": s.name, "consistency": consistency}).ok() }
		}
		for range 2 {
			require.NotContains(s, s.route(s.write), slow)
			require.NotContains(s, s.route(reads("linearizable")), slow)
			require.Equal(s, []string{slow}, s.route(reads("stale")))
		}

		s.front.set(pass)
		reads("stale")()
		require.Equal(s, []string{slow}, s.route(s.write), "it no longer says that it's slow")
	})
}

func TestAWorkerAvoidsASlowNode(t *testing.T) {
	each(t, func(s *scene) {
		slow := s.slowDown()
		require.NotContains(s, s.route(func() {
			worker := s.driver.call("worker", s.log.id, s.name, with{"topics": []string{s.name + ".none"}}).object()
			s.await("a claim", func() bool { return len(s.front.attempts("POST /consumers")) > 0 })
			worker.call("stop").ok()
			worker.call("end").ok()
		}), slow)
	})
}

func TestASlowNodeIsNextIfAnotherFails(t *testing.T) {
	each(t, func(s *scene) {
		for name, f := range map[string]fault{
			"dropped": drop, "503": respond(503, `{"detail":"no leader"}`), "429": respond(429, `{"detail":"wait"}`),
			"a proxy's 404": respond(404, "no such site"), "no token": respond(401, `{"status":401,"code":"unauthorized","detail":"no"}`),
			"frozen": freeze,
		} {
			slow := s.slowDown()
			s.front.set(slowNextTo(slow, f))
			s.setHedging(name == "frozen")
			route := s.route(s.write)
			s.setHedging(false)
			require.Equal(s, 1, slices.Index(route, slow), name)
		}
	})
}

func TestADetourPassesOverANodeThatHasFailed(t *testing.T) {
	each(t, func(s *scene) {
		slow := s.slowDown()
		s.front.set(slowNextTo(slow, oneNode(drop)))
		failed := s.route(s.write)[0]
		route := s.route(s.write)
		require.NotContains(s, route, slow)
		require.NotContains(s, route, failed)
	})
}

func TestNoRequestIsRepeatedIfAllTargetsAreSlow(t *testing.T) {
	each(t, func(s *scene) {
		s.front.set(saysSlow)
		// Behind a single target may be a load balancer.
		for _, targets := range []int{3, 1} {
			s.log = s.driver.call("client", obj{}, with{"targets": s.front.targets[:targets], "timeout": patience.Seconds()}).object()
			for range 4 {
				require.Len(s, s.route(s.write), 1)
			}
		}
	})
}
