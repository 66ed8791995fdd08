//go:build long

package packages

import "testing"

func TestAMeterWithSeveralFunctions(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(obj{"usd": 1, "input": 10, "ms": 40}, obj{"usd": 2, "input": 20, "ms": 25})
		also := obj{"sum": "input", "max": []string{"ms", "input"}}
		s.log.call("create_meter", s.name, with{"topics": s.name, "sum": "usd", "also": also}).ok()
		s.log.call("meter_totals", s.name, with{"also": true}).
			returns(`{"rows":[{"count":2,"sum":{"usd":"3","input":"30"},"max":{"ms":"40","input":"20"}}]}`)
		s.log.call("create_meter", s.name, with{"topics": s.name, "sum": "usd"}).fails("Invalid", "also is")
	})
}

func TestAMeterWhoseRowsExpire(t *testing.T) {
	each(t, func(s *scene) {
		s.log.call("create_meter", s.name, with{"topics": s.name, "window": "minute"}).fails("Invalid", "must be a duration")
		s.log.call("create_meter", s.name, with{"topics": s.name, "window": "minute", "keep": "2h"}).ok()
		s.log.call("meter_totals", s.name, with{"at": "now", "empty": true}).returns(`{"rows":[{"count":0}]}`)
		s.log.call("meter_totals", s.name, with{"at": "2020-01-01", "empty": true}).fails("Expired", "no longer has")
	})
}
