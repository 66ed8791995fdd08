//go:build long

package packages

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// together makes 20 plain calls and then the given ones, while the proxies keep all of them waiting. It requires
// that the plain calls succeed, and returns the others. The fault applies once the wait is over.
func (s *scene) together(f fault, method string, calls ...[]any) []func() outcome {
	s.Helper()
	open := make(chan struct{})
	s.front.set(when(func(r *http.Request) bool { return r.Method == http.MethodPost },
		func(w http.ResponseWriter, r *http.Request, node http.Handler) {
			select {
			case <-open:
				f(w, r, node)
			case <-r.Context().Done():
			}
		}))
	var plain, given []func() outcome
	for n := range 20 {
		plain = append(plain, s.log.begin(method, "usage", s.usage(1), s.upTo(5000, text("%s%d", method, n))))
	}
	for _, args := range calls {
		given = append(given, s.log.begin(method, args...))
	}
	s.row().ok() // A read doesn't wait for them.
	close(open)
	for _, wait := range plain {
		wait().ok()
	}
	return given
}

func TestJoinedCallsGetTheirOwnOutcomes(t *testing.T) {
	each(t, func(s *scene) {
		s.log.call("publish", "usage", s.usage(100), s.upTo(5000, "stored")).stores()
		s.hold(100, "held").ok()
		for method, repeated := range map[string]string{"publish": "Conflict", "hold": "AlreadyStored"} {
			calls := s.together(first(3, lose), method,
				[]any{"usage", s.usage("many"), s.upTo(5000, "text")},
				[]any{"usage", 5, s.upTo(5000, "number")},
				[]any{"usage", s.usage(6000), s.upTo(5000, method)},
				[]any{"usage", s.usage(1), s.upTo(5000, "stored")})
			calls[0]().fails("Invalid", "tokens")
			calls[1]().fails("Invalid", "").has(`{"problem":{"errors":[{"pointer":"/payload"}]}}`)
			calls[2]().fails("OverLimit", "tokens").has(`{"resets":"2026-04-01T00:00:00.000Z","problem":{"status":402}}`)
			calls[3]().fails(repeated, "")
		}
		require.NotEmpty(s, s.front.attempts("POST /publish/batch"))
		require.NotEmpty(s, s.front.attempts("POST /holds/batch"))
		s.requireRow(120, 120)
	})
}

// With 16 at a time, the last calls only get their turn after the timeout.
func TestWaitingForATurnIsNoOutage(t *testing.T) {
	each(t, func(s *scene) {
		s.front.set(noRowsAfter(briefly * 3 / 2))
		log := s.client(10 * briefly)
		var calls []func() outcome
		for range 16 * 8 {
			calls = append(calls, log.begin("meter_totals", "tokens", with{"where": obj{"customer": s.name}}))
		}
		for _, wait := range calls {
			wait().ok()
		}
	})
}

// containing applies a fault to the requests with a text in their body.
func containing(part string, f fault) fault {
	return when(func(r *http.Request) bool {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		return bytes.Contains(body, []byte(part))
	}, f)
}

func TestACallThatIsBlockedOrMustWaitHoldsUpNoOther(t *testing.T) {
	each(t, func(s *scene) {
		call := []any{"usage", s.usage(1), s.upTo(5000, "special")}
		s.together(containing("special", respond(403, "blocked")), "publish", call)[0]().fails("Unauthorized", "blocked")

		notReady := respond(503, `{"code":"not_ready","detail":"counting","errors":[{"pointer":"/limits/tokens"}]}`)
		waiting := s.together(containing("special", notReady), "hold", call)[0]
		s.front.set(pass)
		waiting().ok()
	})
}

func TestBatchesFitThroughAProxy(t *testing.T) {
	each(t, func(s *scene) {
		payload := obj{"text": strings.Repeat("€", 20_000)}
		var calls [][]any
		var events []obj
		for range 20 {
			calls, events = append(calls, []any{s.name, payload}), append(events, obj{"topic": s.name, "payload": payload})
		}
		for _, wait := range s.together(pass, "publish", calls...) {
			wait().stores()
		}
		s.log.call("publish_batch", events).stores()
		for _, a := range s.front.attempts("POST") {
			require.LessOrEqual(s, len(a.body), 1<<20)
		}
	})
}

func TestJoinedHoldsSettlementsAndChecksStaySmall(t *testing.T) {
	each(t, func(s *scene) {
		payload := s.usage(1)
		payload["note"] = strings.Repeat("x", 10_000)
		check := func(w http.ResponseWriter, r *http.Request, node http.Handler) {
			body, _ := io.ReadAll(r.Body)
			r.Body = io.NopCloser(bytes.NewReader(body))
			isUrgent := r.Header.Get("Prefer") == "urgent"
			hasUsage, hasBulk := bytes.Contains(body, []byte(`"usage"`)), bytes.Contains(body, []byte(`"bulk"`))
			if hasUsage && (!isUrgent || len(body) > 64<<10) || hasBulk && isUrgent {
				s.Errorf("%s has %d bytes, usage: %t, bulk: %t, urgent: %t", r.URL, len(body), hasUsage, hasBulk, isUrgent)
			}
			node.ServeHTTP(w, r)
		}
		var holds, events [][]any
		for n := range 20 {
			holds = append(holds, []any{"usage", payload, s.upTo(5000, text("held%d", n))})
			events = append(events, []any{"usage", payload, s.upTo(5000, text("check%d", n))}, []any{s.name, obj{"bulk": n}})
		}
		var settlements []func() outcome
		for _, wait := range s.together(check, "hold", holds...) {
			settlements = append(settlements, wait().object().begin("settle"))
		}
		for _, wait := range append(s.together(check, "publish", events...), settlements...) {
			wait().stores()
		}
	})
}
