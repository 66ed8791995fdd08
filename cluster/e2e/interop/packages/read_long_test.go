//go:build long

package packages

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// fill publishes an event for each payload to the scene's topic, without the proxies.
func (s *scene) fill(payloads ...obj) {
	s.Helper()
	events := make([]oncelog.Event, len(payloads))
	for i, payload := range payloads {
		var err error
		events[i], err = oncelog.NewEvent(s.name, payload)
		require.NoError(s, err)
		events[i].Source = "test"
	}
	_, err := s.nodes.log.PublishBatch(s.Context(), events)
	require.NoError(s, err)
}

// numbered returns payloads with the numbers from first up to, but without, end.
func numbered(first, end int) (payloads []obj) {
	for n := first; n < end; n++ {
		payloads = append(payloads, obj{"n": n})
	}
	return payloads
}

// requireNumbers requires that a reader has returned the events of [numbered].
func (o outcome) requireNumbers(first, end int) {
	t := o.of.t
	t.Helper()
	events := decode[[]struct{ Payload struct{ N int } }](t, o.ok().Result)
	require.Len(t, events, end-first)
	for i, e := range events {
		require.Equal(t, first+i, e.Payload.N)
	}
}

func TestWhereIsLiteral(t *testing.T) {
	each(t, func(s *scene) {
		names := []string{"acme", `"acme"`, " acme", "=acme", "a&b+c#d", "null", "1.50", "1.5", "", "Jörg"}
		for _, name := range names {
			s.fill(obj{"customer": name, "a=b": 500, "paid": name == "acme"})
			s.log.call("publish", "usage", obj{"customer": name + s.name, "tokens": 7}).stores()
		}
		count := func(where any, want int) {
			s.Helper()
			s.log.call("aggregate", with{"topics": s.name, "where": where}).returns(text(`{"count":%d}`, want))
		}
		for _, name := range names {
			count(obj{"customer": name}, 1)
			s.log.call("meter_totals", "tokens", with{"where": obj{"customer": name + s.name}, "held": false}).
				returns(`{"rows":[{"count":1,"sum":{"tokens":"7"}}]}`)
		}
		count(obj{"customer": []string{"acme", "null"}}, 2)
		count(obj{"a=b": exact("500.0"), "paid": false}, len(names)-1)
		count([]string{"customer~acme"}, 4)
		for _, nothing := range []any{nil, []string{}} {
			s.log.call("aggregate", with{"where": obj{"customer": nothing}}).fails("Invalid", "customer")
		}
	})
}

// A service passes the topics of a tenant who has none yet.
func TestAnEmptyListOfTopicsDoesNotSelectAll(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(numbered(0, 3)...)
		none := with{"topics": []string{}}
		s.log.call("aggregate", none).fails("Invalid", "topics is empty")
		s.log.call("events", none).object().call("take", 1).fails("Invalid", "topics is empty")
		all := s.log.call("events", with{}).object().call("take", 1).ok()
		require.Len(s, decode[[]obj](s.T, all.Result), 1)
	})
}

func TestTotalsReportMistakes(t *testing.T) {
	each(t, func(s *scene) {
		s.log.call("aggregate", with{"topics": []string{s.name}}).returns(`{"warnings":[{"code":"unknown_topic"}]}`)
		s.log.call("aggregate", with{"sums": "tokens"}).fails("Invalid", "sums")
		s.log.call("meter_totals", "none").fails("Invalid", "").has(`{"problem":{"code":"not_found"}}`)
	})
}

func TestEventsContinueAtAnotherNode(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(numbered(0, 900)...)
		var requests atomic.Int64
		s.front.set(when(func(*http.Request) bool { return requests.Add(1)%2 == 0 }, cut))
		s.log.call("events", with{"topics": []string{s.name}}).object().call("take", 1000).requireNumbers(0, 900)
		require.Greater(s, requests.Load(), int64(5))

		after := s.nodes.events(s.T, s.name)[897].ID
		s.log.call("events", with{"topics": []string{s.name, "none*"}, "after": after}).object().call("take", 9).requireNumbers(898, 900)
		s.log.call("events", with{"after": 1 << 40}).object().call("take", 1).fails("CursorAhead", "").has(`{"problem":{"code":"cursor_ahead"}}`)
	})
}

func TestEventsTakeTheParametersOfTheAPI(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(numbered(0, 300)...)
		read := func(options with) outcome {
			options["topics"] = s.name
			return s.log.call("events", options).object().call("take", 1000)
		}
		third := s.nodes.events(s.T, s.name)[2]
		read(with{"where": "n<100", "order": "-id", "limit": 2}).returns(`[{"payload":{"n":99}},{"payload":{"n":98}}]`)
		read(with{"where": obj{"n": []int{7, 8}}, "since": "1d"}).requireNumbers(7, 9)
		read(with{"order": "timestamp"}).requireNumbers(0, 300)
		read(with{"limit": 250, "follow": true}).requireNumbers(0, 250)
		read(with{"before": third.ID, "follow": true}).requireNumbers(0, 2)
		read(with{"event_id": third.EventID}).requireNumbers(2, 3)
		read(with{"until": moment("2020-01-01T00:00:00+02:00")}).returns(`[]`)
		read(with{"limit": 0}).returns(`[]`)
		read(with{"limit": -1}).fails("Invalid", "limit")
		read(with{"sort": "id"}).fails("Invalid", "sort")
		read(with{"order": "-id", "follow": true}).fails("Invalid", "follow")
		read(with{"search": strings.Repeat("x", 70_000)}).fails("Invalid", "")
		s.front.set(respond(410, `{"code":"trimmed","detail":"removed","first_id":7}`))
		read(with{"after": 1}).fails("Trimmed", "removed")
	})
}

func TestFollowOutlastsAQuietLogButNotAnOutage(t *testing.T) {
	each(t, func(s *scene) {
		const timeout = 6 * briefly
		s.fill(numbered(0, 1)...)
		reader := s.client(timeout).call("events", with{"topics": s.name, "after": "last", "follow": true}).object()
		taken := reader.begin("take", 2)
		s.await("waiting for longer than the timeout", func() bool {
			requests := s.front.attempts("GET")
			return len(requests) > 1 && time.Since(requests[1].at) > timeout+time.Second
		})
		require.Less(s, len(s.front.attempts("GET")), 50, "the nodes wait, and the reader doesn't poll")
		s.fill(numbered(1, 3)...)
		taken().requireNumbers(1, 3)
		s.front.set(drop)
		reader.call("take", 1).fails("Unavailable", "")
	})
}

// worker starts a worker for the scene's topic. It stops at the end of the test.
func (s *scene) worker(log object, settings with) object {
	s.Helper()
	settings["topics"] = []string{s.name}
	w := s.driver.call("worker", log.id, s.name, settings).object()
	s.Cleanup(func() { w.call("stop") })
	return w
}

// handle lets a worker process its next event, which must have the number n.
func (o object) handle(n int, failure string) {
	o.t.Helper()
	o.call("take").returns(text(`{"payload":{"n":%d}}`, n))
	o.call("finish", failure)
}

func (s *scene) consumer() oncelog.Consumer {
	s.Helper()
	state, err := s.nodes.log.ConsumerState(s.Context(), s.name)
	require.NoError(s, err)
	return state
}

func TestAWorkerThatCreatesNothingWaitsForItsConsumer(t *testing.T) {
	each(t, func(s *scene) {
		s.worker(s.log, with{"create": false}).call("end").fails("Invalid", "takes no settings")
		s.fill(obj{"n": 0})
		w := s.driver.call("worker", s.log.id, s.name, with{"create": false}).object()
		defer w.call("stop")
		s.await("a second look", func() bool { return len(s.front.attempts("GET /consumers/"+s.name)) > 1 })
		_, err := s.nodes.log.Consumer(s.Context(), s.name, oncelog.ConsumerSettings{Topics: []string{s.name}})
		require.NoError(s, err)
		w.handle(0, "")
		require.Empty(s, s.front.attempts("PUT"))
	})
}

// A failed event is retried, only delays events with the same key, and at last becomes a dead letter.
func TestAWorkerRetriesFailedEvents(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(obj{"n": 0, "key": "a"}, obj{"n": 1, "key": "b"}, obj{"n": 2, "key": "b"}, obj{"n": 3, "key": "d"}, obj{"n": 4, "skip": true})
		w := s.worker(s.log, with{"key": "/payload/key", "max_attempts": 2, "where": "!skip"})
		var begun []int
		for len(begun) < 5 {
			n := decode[struct{ Payload struct{ N int } }](s.T, w.call("take").ok().Result).Payload.N
			begun = append(begun, n)
			w.call("finish", map[int]string{1: strings.Repeat("ö", 300)}[n])
		}
		require.ElementsMatch(s, []int{0, 1, 1, 2, 3}, begun)
		require.Equal(s, 2, begun[4], "%v", begun)
		s.await("all events are done", func() bool { return s.consumer().Lag == 0 })
		var reasons []string
		for letter, err := range s.nodes.log.DeadLetters(s.Context(), s.name) {
			require.NoError(s, err)
			reasons = append(reasons, letter.Reason)
		}
		require.Len(s, reasons, 1)
		require.Contains(s, reasons[0], "Error: ööö")
		require.NotContains(s, reasons[0], string(utf8.RuneError))

		s.worker(s.log, with{"lanes": 3}).call("end").fails("Invalid", "lanes")
	})
}

// The lease is an hour, so the second worker only gets the events if the first one gives them back.
func TestAWorkerStopsAfterItsEvent(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(numbered(0, 4)...)
		w := s.worker(s.log, with{"lease_seconds": 3600, "key": "topic"})
		w.handle(0, "")
		w.call("take").returns(`{"payload":{"n":1}}`)
		w.call("stop")
		w.call("finish", "")
		w.call("end").ok()

		w = s.worker(s.log, with{})
		w.handle(2, "")
		// Seeking ends all claims. The worker continues with other events.
		w.call("take").returns(`{"payload":{"n":3}}`)
		_, err := s.nodes.log.SeekConsumer(s.Context(), s.name, oncelog.Newest)
		require.NoError(s, err)
		s.fill(numbered(4, 5)...)
		w.call("finish", "")
		w.handle(4, "")
		s.await("a claim without an ack, after one without events", func() bool {
			claims := s.front.attempts("POST /consumers/" + s.name + "/claim")
			return !strings.Contains(claims[len(claims)-1].body, `"ack"`) && s.consumer().Lag == 0
		})
		w.call("stop")
		require.Less(s, w.call("end").ok().took, patience/8)
	})
}

func TestAWorkerRenewsItsLease(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(numbered(0, 1)...)
		w := s.worker(s.log, with{"lease_seconds": 1})
		w.call("take").ok()
		s.await("three renewals", func() bool { return len(s.front.attempts("POST /consumers/"+s.name+"/ack")) >= 3 })
		w.call("stop")
		w.call("finish", "")
		w.call("end").ok()
	})
}

func TestAWorkerOutlastsAnOutageAndSlowNodes(t *testing.T) {
	each(t, func(s *scene) {
		const timeout = 6 * briefly
		s.setHedging(true)
		s.fill(numbered(0, 1)...)
		w := s.worker(s.client(timeout), with{})
		w.call("take").ok()
		s.front.set(drop)
		w.call("finish", "")
		begun := time.Now()
		s.await("claims after the timeout", func() bool {
			claims := s.front.attempts("POST /consumers/" + s.name + "/claim")
			return claims[len(claims)-1].at.Sub(begun) > timeout+2*time.Second
		})
		s.front.set(first(1, delay(2*time.Second)))
		s.fill(numbered(1, 2)...)
		w.handle(1, "")
	})
}
