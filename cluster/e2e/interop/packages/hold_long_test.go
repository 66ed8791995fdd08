//go:build long

package packages

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// row reads the row of the scene's customer.
func (s *scene) row() outcome {
	s.Helper()
	return s.log.call("meter_totals", "tokens", with{"where": obj{"customer": s.name}, "at": march, "held": true, "empty": true})
}

func (s *scene) requireRow(used, held int) {
	s.Helper()
	s.row().returns(text(`{"rows":[{"sum":{"tokens":"%d"},"held":{"tokens":"%d"}}]}`, used, held))
}

func (s *scene) awaitHeld(want string) {
	s.Helper()
	s.await("held is "+want, func() bool {
		return decode[struct {
			Rows []struct{ Held map[string]string }
		}](s.T, s.row().ok().Result).Rows[0].Held["tokens"] == want
	})
}

func (s *scene) hold(tokens any, key string) outcome {
	s.Helper()
	return s.log.call("hold", "usage", s.usage(tokens), s.upTo(5000, key))
}

func TestHoldAndSettle(t *testing.T) {
	each(t, func(s *scene) {
		hold := s.hold(4000, "r1").returns(text(`{"event_id":"%s/r1","totals":{"tokens":"0"},"left":{"tokens":"1000"}}`, s.name)).object()
		s.requireRow(0, 4000)
		held := s.hold(4000, "r1").fails("AlreadyHeld", "")
		require.Regexp(s, `"expires_in": ?[1-3]\d\d\b`, string(held.Result))
		s.hold(4000, "r2").fails("OverLimit", "tokens").
			has(`{"meter":"tokens","totals":{"tokens":"0"},"left":{"tokens":"1000"},"resets":"2026-04-01T00:00:00.000Z"}`)

		// The work is done, so it's billed above the limit, and in the month of the hold.
		id := decode[struct{ ID int }](s.T, hold.call("settle", obj{"tokens": 6000}).stores().Result).ID
		s.requireRow(6000, 0)
		s.hold(1, "r1").fails("AlreadyStored", "").has(text(`{"id":%d}`, id))
		hold.call("settle", obj{"tokens": 6000}).returns(`{"status":"duplicate"}`)
		hold.call("settle", obj{"tokens": 1}).fails("Conflict", "r1")
		hold.call("renew").fails("AlreadyStored", "")

		s.hold(-1, "r3").fails("Invalid", "")
		s.log.call("hold", "usage", s.usage(1), with{"limits": obj{}}).fails("Invalid", "limits")
	})
}

func TestWindowEndsAndRetryAt(t *testing.T) {
	each(t, func(s *scene) {
		const ends, retry = `{"window_ends":{"tokens":"2026-04-01T00:00:00.000Z"}}`, `{"retry_at":"2026-04-01T00:00:00.000Z"}`
		s.hold(4000, "r1").returns(ends)
		s.hold(5000, "r2").fails("OverLimit", "").has(ends).has(retry)
		s.hold(5001, "r2").fails("OverLimit", "").has(ends).has(`{"retry_at":null}`)
		s.log.call("publish", "usage", s.usage(1), s.upTo(5000, "r3")).returns(ends)
		event := obj{"topic": "usage", "payload": s.usage(5000), "timestamp": march, "limits": obj{"tokens": 5000}}
		s.log.call("publish_batch", []obj{event}).fails("OverLimit", "").has(ends).has(retry).has(`{"receipts":[` + retry + "]}")
	})
}

func TestRenewAndRelease(t *testing.T) {
	each(t, func(s *scene) {
		hold := s.hold(1000, "r1").object()
		hold.call("renew").ok()
		hold.call("renew", obj{"tokens": 3000}).ok()
		hold.call("renew", obj{"tokens": 6000}).fails("OverLimit", "")
		hold.call("renew", obj{"customer": "another"}).fails("Invalid", "")
		s.requireRow(0, 3000)
		hold.call("release").ok()
		s.requireRow(0, 0)
		hold.call("settle").stores()
		s.requireRow(3000, 0)

		options := s.upTo(5000, "r2")
		options["ttl"] = 1
		s.log.call("hold", "usage", s.usage(1000), options).ok()
		s.awaitHeld("0")
	})
}

func TestASettlementCannotMakeTheWorkFree(t *testing.T) {
	each(t, func(s *scene) {
		estimate := obj{"customer": s.name, "tokens": 10, "price": "0.10", "cost": obj{"parts": []any{obj{"cents": 1}}}, "note": "x"}
		estimate["model"] = "4"
		hold := s.log.call("hold", "usage", estimate, s.upTo(5000, "r1")).object()
		for _, c := range []struct {
			changes any
			message string
		}{
			{obj{"tokens": nil}, "/payload/tokens"},
			{obj{"tokens": "many"}, "/payload/tokens"},
			{obj{"tokens": true}, "/payload/tokens"},
			{obj{"tokens": exact("NaN")}, "NaN"},
			{obj{"price": nil}, "/payload/price"},
			{obj{"price": "NaN"}, "/payload/price"},
			{obj{"price": "undefined"}, "/payload/price"},
			{obj{"price": "0,12"}, "/payload/price"},
			{obj{"cost": nil}, "/payload/cost/parts/0/cents"},
			{obj{"cost": obj{"parts": []any{}}}, "/payload/cost/parts/0/cents"},
			{obj{"cost": obj{"parts": []any{obj{"euros": 1}}}}, "/payload/cost/parts/0/cents"},
			{7, "changes must be"},
		} {
			hold.call("settle", c.changes).fails("Invalid", c.message)
			hold.call("renew", c.changes).fails("Invalid", c.message)
		}
		require.Empty(s, s.front.attempts("POST /publish"))

		// After a node has rejected the settlement, too, the hold can still be released.
		hold.call("settle", obj{"note": strings.Repeat("x", 1<<20)}).fails("Invalid", "")
		hold.call("release").ok()
		s.requireRow(0, 0)
		hold.call("settle", obj{"tokens": 0, "note": nil, "model": "4o"}).stores()
	})
}

func TestASettlementOnlyNeedsTheFieldsOfItsMeters(t *testing.T) {
	each(t, func(s *scene) {
		s.log.call("create_meter", s.name, with{
			"topics": s.name, "sum": "usage.total", "by": []string{"payload.user.team", "/payload/zones/0/a~1b", "source"},
			"where": []string{"plan.kind=paid", "plan.test!=true", "job.tags[]=billed"},
		}).ok()
		estimate := obj{
			"usage": obj{"total": 9, "guess": true}, "user": obj{"team": "red", "name": "Ann"}, "zones": []obj{{"a/b": "eu"}},
			"plan": obj{"kind": "paid", "test": false}, "job": obj{"tags": []string{"billed"}},
		}
		var calls []func() outcome
		for range 5 { // so that some are granted in a batch
			calls = append(calls, s.log.begin("hold", s.name, estimate, with{"limits": obj{s.name: 100}}))
		}
		for _, granted := range calls {
			hold := granted().object()
			for field, missing := range map[string]string{"user": "team", "zones": "0/a/b", "plan": "kind", "job": "tags"} {
				hold.call("settle", obj{field: obj{}}).fails("Invalid", "/payload/"+field+"/"+missing)
				hold.call("renew", obj{field: nil}).fails("Invalid", "/payload/"+field+"/"+missing)
			}
			hold.call("settle", obj{"usage": obj{"total": 3}, "user": obj{"team": "red"}, "plan": obj{"kind": "paid"}}).stores()
		}
		s.log.call("meter_totals", s.name).returns(`{"rows":[{"count":5,"sum":{"usage.total":"15"}}]}`)

		// A node leaves out the list of fields if it's empty.
		s.front.set(first(1, respond(200, `{"status":"held"}`)))
		s.log.call("hold", s.name, estimate, with{"limits": obj{s.name: 100}}).object().call("settle", obj{"usage": obj{"total": 3}}).stores()
	})
}

// A client can't tell a wrong name from an added field.
func TestASchemaCatchesAWrongNameInASettlement(t *testing.T) {
	_, schema, _ := strings.Cut(document(t, "docs/meters.md"), "```json\n")
	schema, _, _ = strings.Cut(strings.ReplaceAll(schema, "tokens", "usd"), "```")
	each(t, func(s *scene) {
		s.await("all nodes have the schema", func() bool {
			pending, err := s.nodes.log.SetSchema(s.Context(), oncelog.Schema{Topic: s.name, Document: []byte(schema)})
			require.NoError(s, err)
			return len(pending) == 0
		})
		s.log.call("create_meter", s.name, with{"topics": s.name, "sum": "usd", "by": "customer"}).ok()
		hold := s.log.call("hold", s.name, obj{"customer": "acme", "usd": "0.50"}, with{"limits": obj{s.name: 1}}).object()
		hold.call("settle", obj{"cost": "0.12"}).fails("Invalid", "cost")
		hold.call("settle", obj{"customer": nil}).fails("Invalid", "customer")
		hold.call("settle", obj{"usd": "free"}).fails("Invalid", "usd")
		hold.call("settle", obj{"usd": "0.12"}).stores()
	})
}

func TestAHoldSurvivesLostResponses(t *testing.T) {
	each(t, func(s *scene) {
		s.front.set(first(2, lose))
		hold := s.hold(4000, "r1").object()
		s.requireRow(0, 4000)
		s.front.set(first(2, lose))
		hold.call("settle", obj{"tokens": 1200}).returns(`{"status":"duplicate"}`)
		hold.call("release").ok()
		s.requireRow(1200, 0)
		require.Empty(s, s.front.attempts("DELETE"))
	})
}

func TestAFailedHoldIsReleased(t *testing.T) {
	each(t, func(s *scene) {
		// The first attempt is granted, but only the second one's refusal arrives.
		s.front.set(inTurn(lose, respond(402, `{"code":"over_limit","detail":"over"}`), pass))
		s.hold(4000, "r1").fails("OverLimit", "")
		s.await("the release", func() bool { return len(s.front.attempts("DELETE")) > 0 })
		s.awaitHeld("0")

		// The call doesn't wait for the release, and its estimate isn't offered as an event to publish.
		s.front.set(freeze)
		before := len(s.front.attempts("DELETE"))
		s.client(6*briefly).call("hold", "usage", s.usage(1), s.upTo(5000, "r2")).fails("Unavailable", "").has(`{"event":null,"events":[]}`)
		s.await("the second release", func() bool { return len(s.front.attempts("DELETE")) > before })
	})
}

func TestAnUnansweredSettlementKeepsItsHold(t *testing.T) {
	each(t, func(s *scene) {
		hold := s.client(8*briefly).call("hold", "usage", s.usage(4000), s.upTo(5000, "r1")).object()
		// The fault stays, because the last attempt may reach the proxy after the client has given up.
		s.front.set(when(func(r *http.Request) bool { return r.URL.Path == "/publish" }, drop))
		failed := hold.call("settle", obj{"tokens": 1200}).fails("Unavailable", "").
			has(text(`{"event":{"event_id":"%s/r1","timestamp":%q,"limits":null,"holder":null}}`, s.name, march))
		hold.call("release").ok()
		s.requireRow(0, 4000)
		s.log.call("publish_batch", []json.RawMessage{decode[struct{ Event json.RawMessage }](s.T, failed.Result).Event}).stores()
		s.requireRow(1200, 0)
	})
}

func TestConcurrentHoldsShareALimit(t *testing.T) {
	each(t, func(s *scene) {
		var calls []func() outcome
		for n := range 24 {
			calls = append(calls, s.log.begin("hold", "usage", s.usage(500), s.upTo(5000, text("r%d", n))))
		}
		granted := 0
		for _, wait := range calls {
			if o := wait(); o.Error == "" {
				granted++
			} else {
				o.fails("OverLimit", "")
			}
		}
		require.Equal(s, 10, granted)
		s.requireRow(0, 5000)
	})
}
