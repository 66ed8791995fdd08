//go:build long

package packages

import (
	"testing"
)

func TestRegroupingAMeter(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(obj{"customer": "acme", "user": "ann", "n": 1}, obj{"customer": "acme", "user": "bob", "n": 2},
			obj{"customer": "bolt", "user": "ann", "n": 4})
		s.log.call("create_meter", s.name, with{"topics": s.name, "sum": "n", "by": []string{"customer", "user"}}).ok()
		s.log.call("meter_totals", s.name, with{"by": "customer", "distinct": "user", "where": obj{"customer": "acme"}}).
			returns(`{"rows":[{"by":{"customer":"acme"},"count":2,"sum":{"n":"3"},"distinct":{"user":2}}]}`)
		s.log.call("meter_totals", s.name, with{"distinct": []string{"customer", "user"}}).
			returns(`{"rows":[{"by":null,"sum":{"n":"7"},"distinct":{"customer":2,"user":2}}]}`)
		s.log.call("meter_totals", s.name, with{"by": "model"}).fails("Invalid", "only keeps customer, user")
	})
}
