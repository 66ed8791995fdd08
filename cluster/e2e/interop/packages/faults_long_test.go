//go:build long

package packages

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// briefly is the timeout of calls that are meant to fail.
const briefly = time.Second

func TestRetriesSendTheSameBytesToAnotherNode(t *testing.T) {
	const receipt = `{"status":"stored","id":1}` + "\n"
	each(t, func(s *scene) {
		faults := map[string]fault{
			"dropped": drop, "lost": lose, "cut": cut,
			"408": respond(408, ""), "500": respond(500, `{"detail":"failed"}`), "502": respond(502, "<html>\nBad Gateway"),
			"507": respond(507, `{"detail":"full"}`), "another server": respond(200, "welcome\nhere\n"), "other JSON": respond(200, "{}\n{}\n"),
			"too few results": respond(200, ""), "an error at the end": respond(200, receipt+`{"status":"error","line":2}`+"\n"),
		}
		for name, f := range faults {
			event := obj{"topic": s.name, "payload": obj{"fault": name}}
			for method, args := range map[string][]any{"publish": {s.name, event["payload"]}, "publish_batch": {[]obj{event, event}}} {
				s.front.set(first(1, f))
				before := len(s.front.attempts("POST"))
				s.log.call(method, args...).stores()
				attempts := s.front.attempts("POST")[before:]
				require.GreaterOrEqual(s, len(attempts), 2, name)
				require.Equal(s, attempts[0].body, attempts[1].body, name)
				require.NotEqual(s, attempts[0].proxy, attempts[1].proxy, name)
			}
		}
		require.Len(s, s.nodes.events(s.T, s.name), 3*len(faults))
	})
}

// The scenarios that count requests rely on this.
func TestWithoutHedgingASlowCallIsOneRequest(t *testing.T) {
	each(t, func(s *scene) {
		s.front.set(noRowsAfter(2 * briefly))
		s.row().ok()
		require.Len(s, s.front.attempts("GET"), 1)
	})
}

func TestRetryAfterIsRespected(t *testing.T) {
	each(t, func(s *scene) {
		s.front.set(first(3, respond(http.StatusTooManyRequests, `{"detail":"wait"}`)))
		s.log.call("publish", s.name, obj{}).stores()
		attempts := s.front.attempts("POST")
		require.GreaterOrEqual(s, attempts[3].at.Sub(attempts[0].at), time.Second)
	})
}

// The date counts from the server's clock, which is far behind here.
func TestADateInRetryAfterIsRespected(t *testing.T) {
	each(t, func(s *scene) {
		s.front.set(first(3, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
			w.Header().Set("Date", "Mon, 01 Jan 2001 00:00:00 GMT")
			w.Header().Set("Retry-After", "Mon, 01 Jan 2001 00:00:01 GMT")
			w.WriteHeader(http.StatusTooManyRequests)
		}))
		s.log.call("publish", s.name, obj{}).stores()
		attempts := s.front.attempts("POST")
		require.GreaterOrEqual(s, attempts[3].at.Sub(attempts[0].at), time.Second)
	})
}

func TestALateFailureDoesNotShortenRetryAfter(t *testing.T) {
	each(t, func(s *scene) {
		s.setHedging(true)
		// The first node fails shortly after the other two have asked for a pause.
		paused := make(chan struct{})
		failLate := func(w http.ResponseWriter, r *http.Request, node http.Handler) {
			select {
			case <-paused:
				// Nothing shows when the client has read the last 429. A slower client still passes.
				time.Sleep(100 * time.Millisecond)
				drop(w, r, node)
			case <-r.Context().Done():
			}
		}
		busy := respond(http.StatusTooManyRequests, `{"detail":"wait"}`)
		lastBusy := func(w http.ResponseWriter, r *http.Request, node http.Handler) {
			busy(w, r, node)
			close(paused)
		}
		s.front.set(first(3, inTurn(failLate, busy, lastBusy)))
		s.log.call("publish", s.name, obj{}).stores()
		attempts := s.front.attempts("POST")
		require.GreaterOrEqual(s, attempts[3].at.Sub(attempts[1].at), time.Second)
	})
}

func TestASilentNodeIsTriedLast(t *testing.T) {
	each(t, func(s *scene) {
		s.setHedging(true)
		s.front.set(oneNode(freeze))
		took := s.log.call("publish", s.name, obj{}).stores().took
		s.Logf("the silent node cost %s", took)
		require.Less(s, took, patience/8, "far less than the timeout")
		silent := s.front.attempts("POST")[0].proxy

		// Even if the next node fails too, the third one comes first.
		s.setHedging(false)
		s.front.set(first(1, drop))
		before := len(s.front.attempts("POST"))
		s.log.call("publish", s.name, obj{}).stores()
		if took < 2*time.Second { // else the other nodes have been silent too
			for _, a := range s.front.attempts("POST")[before:][:2] {
				require.NotEqual(s, silent, a.proxy)
			}
		}
	})
}

// Every response takes longer than the client waits before it turns to the next node.
func TestSlowNodesSucceed(t *testing.T) {
	each(t, func(s *scene) {
		s.setHedging(true)
		s.front.set(delay(3 * time.Second))
		s.log.call("publish", s.name, obj{}).stores()
		require.LessOrEqual(s, len(s.front.attempts("POST")), 3, "the first attempt wasn't abandoned")
		require.Len(s, s.nodes.events(s.T, s.name), 1)
	})
}

// Behind one URL may be a load balancer, and one of its nodes may be frozen.
func TestASingleTargetIsAskedAgain(t *testing.T) {
	each(t, func(s *scene) {
		s.setHedging(true)
		s.front.targets = s.front.targets[:1]
		s.front.set(first(1, freeze))
		s.client(patience/2).call("publish", s.name, obj{}).stores()
	})
}

func TestTheTimeoutBoundsTheWholeCall(t *testing.T) {
	each(t, func(s *scene) {
		s.setHedging(true)
		log := s.client(briefly)
		var unsent []json.RawMessage
		for _, f := range []fault{freeze, trickle, lose, respond(503, `{"detail":"no majority"}`)} {
			s.front.set(f)
			single, batch := log.begin("publish", s.name, obj{}), log.begin("publish_batch", []obj{{"topic": s.name, "payload": obj{}}})
			failed := single().fails("Unavailable", "within 1 s")
			require.GreaterOrEqual(s, failed.took, briefly)
			require.Less(s, failed.took, patience/8)
			unsent = append(unsent, decode[struct{ Event json.RawMessage }](s.T, failed.Result).Event)
			unsent = append(unsent, decode[struct{ Events []json.RawMessage }](s.T, batch().fails("Unavailable", "").Result).Events...)
		}
		s.front.set(pass)
		s.log.call("publish_batch", unsent).ok()
		require.Len(s, s.nodes.events(s.T, s.name), 8, "the events whose responses were lost are stored once")
	})
}

func TestConnectionsAreKept(t *testing.T) {
	each(t, func(s *scene) {
		const calls = 30
		for range calls {
			s.log.call("publish", s.name, obj{}).stores()
		}
		retries := len(s.front.attempts("POST")) - calls
		require.LessOrEqual(s, int(s.front.connections.Load()), 1+retries)
		s.log.call("close").ok()
		s.log.call("publish", s.name, obj{}).stores()
	})
}
