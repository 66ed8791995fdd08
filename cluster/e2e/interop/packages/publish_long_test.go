//go:build long

package packages

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// usage returns a payload of the scene's customer.
func (s *scene) usage(tokens any) obj { return obj{"customer": s.name, "tokens": tokens} }

// march is when the events with limits happen, so that no test depends on today's month.
const march = "2026-03-31T23:59:59Z"

// upTo returns the options for an event or a hold with a limit.
func (s *scene) upTo(limit any, key string) with {
	return with{"event_id": s.name + "/" + key, "timestamp": march, "limits": obj{"tokens": limit}}
}

func TestPublish(t *testing.T) {
	each(t, func(s *scene) {
		options := with{"event_id": "A17", "timestamp": march, "source": "shop"}
		s.log.call("publish", s.name, obj{"name": "Jörg\u2028"}, options).stores().has(`{"event_id":"A17","conflict":false}`)
		s.log.call("publish", s.name, obj{}).stores()
		s.log.call("publish", s.name, obj{}).stores()
		stored := s.nodes.events(s.T, s.name)
		require.Len(s, stored, 3)
		require.Equal(s, "shop", stored[0].Source)
		require.Equal(s, march, stored[0].Timestamp.Format(time.RFC3339))
		require.JSONEq(s, `{"name":"Jörg\u2028"}`, string(stored[0].Payload))
		require.WithinDuration(s, time.Now(), stored[1].Timestamp, patience)

		s.log.call("publish", s.name, obj{"name": "Jörg\u2028"}, options).returns(text(`{"status":"duplicate","id":%d}`, stored[0].ID))
		s.log.call("publish", s.name, obj{"name": "Jo"}, options).fails("Conflict", "A17")
		s.log.call("publish", s.name, []int{1}).fails("Invalid", "must be a JSON object")
		s.log.call("publish", s.name, obj{}, with{"event_id": ""}).fails("Invalid", "/event_id")
	})
}

func TestPublishWithALimit(t *testing.T) {
	each(t, func(s *scene) {
		s.log.call("publish", "usage", s.usage(70), s.upTo(100, "r1")).stores().has(`{"totals":{"tokens":"70"},"left":{"tokens":"30"}}`)
		s.log.call("publish", "usage", s.usage(70), s.upTo(100, "r2")).fails("OverLimit", "tokens").
			has(`{"meter":"tokens","totals":{"tokens":"70"},"left":{"tokens":"30"},"resets":"2026-04-01T00:00:00.000Z"}`)
		s.log.call("publish", "usage", s.usage(1), s.upTo(nil, "r3")).fails("Invalid", "/limits")
		s.log.call("meter_totals", "tokens", with{"where": obj{"customer": s.name}, "grouped": false}).returns(`{"rows":[{"by":null,"count":1}]}`)
	})
}

func TestNumbersStayExact(t *testing.T) {
	each(t, func(s *scene) {
		const large = "123456789012345678901234567890"
		s.log.call("publish", s.name, obj{"n": exact(large), "list": []any{exact("-" + large), 0.1, ":" + large}}).stores()
		s.log.call("publish", s.name, obj{"n": exact("0.1")}).stores()
		s.log.call("publish", s.name, obj{"n": 0.2}).stores()
		want := text(`{"list":[-%s,0.1,":%[1]s"],"n":%[1]s}`, large)
		require.Equal(s, want, string(s.nodes.events(s.T, s.name)[0].Payload))
		s.log.call("events", with{"topics": s.name}).object().call("take", 1).returns(`[{"payload":` + want + `}]`)
		s.log.call("aggregate", with{"topics": []string{s.name}, "sum": []string{"n"}, "min": []string{"n", "none"}}).
			returns(`{"rows":[{"count":3,"sum":{"n":"` + large + `.3"},"min":{"n":"0.1","none":null}}]}`)

		for _, number := range []string{"NaN", "Infinity", "-Infinity"} {
			s.log.call("publish", s.name, obj{"deep": []any{obj{"n": exact(number)}}}).fails("Invalid", number)
		}
		require.Len(s, s.nodes.events(s.T, s.name), 3)
	})
}

func TestABatchFailsLikeItsFirstEventThatIsNotStored(t *testing.T) {
	each(t, func(s *scene) {
		event := func(key string, payload any) obj {
			return obj{"topic": "usage", "event_id": s.name + key, "timestamp": march, "payload": payload, "limits": obj{"tokens": 10}}
		}
		s.log.call("publish_batch", []obj{
			event("a", s.usage(7)), event("b", s.usage(7)), event("c", 5), event("d", s.usage(exact("NaN"))),
			event("a", s.usage(8)), event("e", s.usage(3)),
		}).fails("OverLimit", "tokens").has(`{"meter":"tokens","left":{"tokens":"3"},"problem":{"status":402}}`).
			has(text(`{"receipts":[{"conflict":false}, {"status":"refused","event_id":"%sb","id":null},
			{"status":"invalid","event_id":"%[1]sc","errors":[{"pointer":"/payload"}]}, {"status":"invalid","event_id":"%[1]sd"},
			{"status":"duplicate","conflict":true}, {"totals":{"tokens":"10"}}]}`, s.name))
		s.log.call("publish_batch", []obj{event("a", s.usage(8)), event("b", s.usage(7))}).fails("Conflict", s.name+"a").
			has(`{"receipts":[{"conflict":true}, {"status":"refused"}]}`)
		s.log.call("publish_batch", []obj{event("f", 5)}).fails("Invalid", s.name+"f").
			has(`{"problem":{"code":"invalid_event","errors":[{"pointer":"/payload"}]},"receipts":[{"status":"invalid"}]}`)
		s.log.call("publish_batch", []obj{event("d", s.usage(exact("NaN")))}).fails("Invalid", "JSON")
		s.log.call("publish_batch", []obj{event("a", s.usage(7)), event("f", s.usage(0))}).
			returns(`[{"status":"duplicate","conflict":false}, {"totals":{"tokens":"10"}}]`)
		s.log.call("publish_batch", []obj{}).returns(`[]`)
		s.log.call("publish_batch", event("g", s.usage(1))["topic"]).fails("Invalid", "an event must be")
	})
}

func TestAnInvalidEventDoesNotStopTheLaterPartsOfABatch(t *testing.T) {
	each(t, func(s *scene) {
		events := slices.Repeat([]obj{{"topic": s.name, "payload": obj{}}}, 1002)
		events[0] = obj{"topic": s.name, "payload": 5}
		failed := s.log.call("publish_batch", events).fails("Invalid", "/payload")
		require.Len(s, decode[struct{ Receipts []obj }](s.T, failed.Result).Receipts, len(events))
		require.Len(s, s.nodes.events(s.T, s.name), len(events)-1)
	})
}

// A batch is sent in parts, by the number of events and by their size.
func TestLargeBatchesKeepTheirOrder(t *testing.T) {
	each(t, func(s *scene) {
		events := make([]obj, 2100)
		for n := range events {
			events[n] = obj{"topic": s.name, "payload": obj{"n": n}}
		}
		for n := range 3 {
			events[n]["payload"] = obj{"n": n, "text": strings.Repeat("x", 600_000)}
		}
		s.front.set(first(2, cut))
		receipts := decode[[]struct{ ID uint64 }](s.T, s.log.call("publish_batch", events).ok().Result)
		stored := s.nodes.events(s.T, s.name)
		require.Len(s, stored, len(events))
		require.Len(s, receipts, len(events))
		for n, record := range stored {
			require.Equal(s, n, decode[struct{ N int }](s.T, record.Payload).N)
			require.Equal(s, record.ID, receipts[n].ID)
		}
		for _, a := range s.front.attempts("POST") {
			require.LessOrEqual(s, len(a.body), oncelog.MaxPayloadBytes)
			require.LessOrEqual(s, strings.Count(a.body, "\n"), 1000)
		}
	})
}
