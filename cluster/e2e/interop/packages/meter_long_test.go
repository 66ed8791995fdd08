//go:build long

package packages

import "testing"

func TestCreatingAMeterCanBeRepeated(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(obj{"n": 1, "paid": true}, obj{"n": 2, "paid": true}, obj{"n": 4})
		for range 2 {
			s.log.call("create_meter", s.name, with{"topics": s.name, "sum": "n", "where": obj{"paid": true}}).ok()
			s.log.call("meter_totals", s.name).returns(`{"rows":[{"sum":{"n":"3"}}]}`)
		}
		s.log.call("create_meter", s.name, with{"topics": s.name}).fails("Invalid", "").has(`{"problem":{"code":"fixed"}}`)
	})
}

func TestBalances(t *testing.T) {
	each(t, func(s *scene) {
		grants := s.name + ".grant"
		definition := with{"topics": s.name, "sum": "tokens", "by": "customer", "grants": grants}
		s.log.call("create_meter", s.name, definition).ok()
		s.log.call("publish", grants, obj{
			"customer": s.name, "tokens": 20,
			"starts": moment("2026-03-15T02:00:00+02:00"), "expires": moment("2026-04-15T00:00:00+00:00"),
		}).stores()
		s.log.call("publish", grants, obj{"customer": s.name, "tokens": 50, "expires": "never"}).stores()
		s.log.call("publish", grants, s.usage(1)).fails("Invalid", "expires")
		s.log.call("create_meter", s.name, definition).ok()

		prepaid := with{"timestamp": march, "limits": obj{s.name: 0}}
		hold := s.log.call("hold", s.name, s.usage(60), prepaid).object()
		refusal := text(`{"left":{%q:"10"},"balances":{%[1]q:"70"},"resets":null}`, s.name)
		s.log.call("hold", s.name, s.usage(11), prepaid).fails("OverLimit", "").has(refusal)
		s.log.call("publish", s.name, s.usage(11), prepaid).fails("OverLimit", "").has(refusal)
		s.log.call("publish_batch", []obj{{"topic": s.name, "payload": s.usage(11), "timestamp": march, "limits": prepaid["limits"]}}).
			fails("OverLimit", "").has(refusal).has(`{"receipts":[` + refusal + "]}")

		hold.call("settle", obj{"tokens": "0.12"}).stores()
		s.log.call("meter_totals", s.name, with{"where": obj{"customer": s.name}, "at": march}).
			returns(`{"rows":[{"balance":"69.88","credit":"50","allowances":[{"starts":"2026-03-15T00:00:00Z",
				"expires":"2026-04-15T00:00:00Z","granted":"20","used":"0.12","left":"19.88","overage":"0","valid":true}]}],
				"warnings":[{"code":"doubtful","parameter":"at"}]}`)
		s.log.call("meter_totals", s.name, with{"at": "now"}).returns(`{"warnings":[]}`)
	})
}

func TestARebuiltBalanceHasAStatementAndAHistory(t *testing.T) {
	each(t, func(s *scene) {
		grants, where := s.name+".grant", obj{"customer": s.name}
		s.log.call("publish", grants, obj{"customer": s.name, "tokens": 20, "expires": "9999-01-01T00:00:00Z"}).stores()
		s.log.call("publish", s.name, s.usage(25)).stores()
		s.log.call("publish", s.name, obj{"customer": s.name, "tokens": "-0.1"}).stores()
		s.log.call("publish", grants, obj{"customer": "other", "tokens": 50, "expires": "never"}).stores()
		definition := with{"topics": s.name, "sum": "tokens", "by": "customer", "grants": grants}
		s.log.call("create_meter", s.name, definition).fails("Invalid", "after")
		definition["after"] = 0
		s.log.call("create_meter", s.name, definition).ok()

		s.log.call("meter_statement", s.name, with{"debtors": true}).returns(text(`{"closed":false,
			"rows":[{"by":{"customer":%q},"closing_credit":"-4.9"}],
			"totals":{"groups":2,"debtors":1,"outstanding_credit":"50","debts":"4.9"}}`, s.name))
		s.log.call("meter_statement", s.name, with{"where": where}).returns(`{"totals":{"groups":1}}`)
		s.log.call("meter_statement", s.name, with{"month": "2020-01"}).returns(`{"closed":true,"rows":[]}`)
		s.log.call("meter_history", s.name, with{"where": where, "order": "-id", "limit": 2}).returns(`{"more":true,"lines":[
			{"kind":"refund","amount":"-0.1","paid_by_credit":"-0.1","credit":"-4.9"},
			{"kind":"usage","paid_by_credit":"5","paid_by_allowances":"20","balance":"0"}]}`)
		s.log.call("meter_totals", s.name, with{"where": where, "usage": true}).
			returns(`{"rows":[{"allowances":[{"usage":{"total":"24.9","paid_by_others":"0","paid_by_credit":"4.9","unassigned":"0"}}]}]}`)
		s.log.call("meter_history", s.name).fails("Invalid", "one group")
	})
}
