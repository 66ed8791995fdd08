//go:build long

package packages

import (
	"net/http"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestASumOnlySkipsInvalidAmountsIfAsked(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(obj{"price": 10}, obj{"price": "0.50"}, obj{"price": "12,50"})
		sum := func(options with) outcome {
			options["topics"], options["sum"] = s.name, "price"
			return s.log.call("aggregate", options)
		}
		sum(with{}).fails("Invalid", "price")
		sum(with{"skip_invalid": false}).fails("Invalid", "price")
		sum(with{"skip_invalid": true}).returns(`{"rows":[{"sum":{"price":"10.5"}}],"skipped":[{"count":1}]}`)
	})
}

func TestATotalReportsRemovedEvents(t *testing.T) {
	each(t, func(s *scene) {
		s.storeEqualTimestamps("old/")
		s.storeEqualTimestamps("")
		s.keepOnly(80)
		options := with{"topics": s.name, "since": "2026-02"}
		options["whole"] = s.log.call("aggregate", options).firstID()
		s.log.call("aggregate", options).returns(`{"count":80,"removed":80}`)
	})
}

func TestPartialAcceptsWhatRetentionHasLeft(t *testing.T) {
	each(t, func(s *scene) {
		s.storeEqualTimestamps("old/")
		s.storeEqualTimestamps("")
		s.keepOnly(80)
		_, err := s.nodes.log.CreateMeter(s.Context(), oncelog.Meter{Name: s.name, Topics: []string{s.name}, Window: "year"})
		require.NoError(s, err)
		defer func() { require.NoError(s, s.nodes.log.RemoveMeter(s.Context(), s.name)) }()
		_, err = s.nodes.log.AwaitMeter(s.Context(), s.name, nil)
		require.NoError(s, err)

		period := with{"topics": s.name, "since": "2026-02", "until": "2026-04"}
		partial := with{"topics": s.name, "since": "2026-02", "until": "2026-04", "partial": true}
		s.log.call("aggregate", period).fails("Trimmed", "only complete")
		s.log.call("page", period).fails("Trimmed", "only complete")
		s.log.call("meter_totals", s.name, with{"at": "2026-03-01"}).fails("Trimmed", "only complete")
		s.log.call("meter_totals", s.name, with{"at": "2026-03-01", "partial": true}).returns(`{"count":80}`)
		period["follow"] = true
		s.log.call("events", period).object().call("take", 1).returns(`[{}]`)

		// From here on, the node acts like version 0.14.0.
		hasPartial := func(r *http.Request) bool { return r.URL.Query().Has("partial") }
		s.front.set(when(hasPartial, respond(400, `{"code":"bad_request","detail":"unknown parameter \"partial\""}`)))
		s.log.call("meter_totals", s.name, with{"since": "2027-01", "partial": true}).returns(`{"count":0}`)
		s.log.call("aggregate", partial).returns(`{"count":80}`)
		require.Len(s, decode[[]obj](s.T, s.log.call("events", partial).object().call("take", 100).ok().Result), 80)
		partial["limit"] = 79
		partial["cursor"] = decode[struct{ Cursor string }](s.T, s.log.call("page", partial).ok().Result).Cursor
		s.log.call("page", partial).returns(`{"events":[{}]}`)
	})
}

func TestAMappingNeverLooksLikeAnotherLanguage(t *testing.T) {
	each(t, func(s *scene) {
		values := []string{"'test'", "1 AND b=2", "null", "/api/*", "a,b", "$USER", ""}
		for _, value := range values {
			where := obj{"note": value, "Accepted?": "yes", "Price $": 5, "share:": true}
			s.fill(where)
			s.log.call("aggregate", with{"topics": s.name, "where": where}).returns(`{"count":1}`)
			s.log.call("page", with{"topics": s.name, "where": where}).returns(text(`{"events":[{"payload":{"note":%q}}]}`, value))
		}
		s.log.call("events", with{"topics": s.name, "where": "note!='test'"}).object().call("take", 1).fails("Invalid", "quotes")
		s.log.call("aggregate", with{"topics": s.name, "where": obj{"noet": "null"}}).fails("Invalid", "note")
	})
}

// Only the newest events have the field, so a node that reviewed a later page would take it for a misspelling.
func TestALaterPageNeverFailsBecauseOfAField(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(slices.Repeat([]obj{{"status": 200}}, 450)...)
		s.fill(obj{"staus": 200})
		for _, order := range orders {
			options := with{"topics": s.name, "where": "staus!=500", "order": order.String()}
			all := s.log.call("events", options).object().call("take", 1000).ok()
			require.Len(s, decode[[]obj](s.T, all.Result), 451)
			options["limit"] = 300
			options["cursor"] = decode[struct{ Cursor string }](s.T, s.log.call("page", options).ok().Result).Cursor
			require.Len(s, decode[struct{ Events []obj }](s.T, s.log.call("page", options).ok().Result).Events, 151)
		}
	})
}

func TestATimeOnTheLastDayOfAMonthIsTakenAtItsWord(t *testing.T) {
	each(t, func(s *scene) {
		s.storeEqualTimestamps("")
		total := func(since, until any) outcome {
			return s.log.call("aggregate", with{"topics": s.name, "since": since, "until": until})
		}
		total("2026-03-01", "2026-03-31").fails("Invalid", "2026-04-01")
		total(moment("2026-03-01T00:00:00+00:00"), moment("2026-03-31T00:00:00+00:00")).returns(`{"count":68}`)
		total(0, "2026-04-01").returns(`{"count":80}`)
	})
}

func TestUsageThatABalanceCannotReadCanBeCorrected(t *testing.T) {
	each(t, func(s *scene) {
		s.log.call("create_meter", s.name, with{"topics": s.name, "sum": "usd", "by": "customer", "grants": s.name + ".grant"}).ok()
		usage := func(id string, usd any) obj {
			return obj{"topic": s.name, "event_id": id, "payload": obj{"customer": "acme", "usd": usd}}
		}
		s.log.call("publish", s.name, usage("", "2,50")["payload"], with{"event_id": "a"}).fails("Invalid", "usd")
		s.log.call("publish_batch", []obj{usage("a", "2,50"), usage("b", 1)}).fails("Invalid", "usd")
		s.log.call("publish_batch", []obj{usage("a", "2.50"), usage("b", 1)}).ok()
		s.log.call("meter_totals", s.name).returns(`{"rows":[{"credit":"-3.5"}],"skipped":[]}`)
	})
}
