//go:build long

package packages

import "testing"

func TestPercentiles(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(obj{"ms": 812}, obj{"ms": "0.10"}, obj{"ms": -3}, obj{"ms": 40})
		s.log.call("aggregate", with{"topics": s.name, "p50": "ms", "p90": "ms", "p95": []string{"ms", "none"}, "p99": "ms"}).
			returns(`{"rows":[{"p50":{"ms":"0.1"},"p90":{"ms":"812"},"p95":{"ms":"812","none":null},"p99":{"ms":"812"}}]}`)
		s.log.call("create_meter", s.name, with{"topics": s.name, "also": obj{"p95": "ms"}}).fails("Invalid", "meters don't keep")
		s.log.call("meter_totals", "tokens", with{"p95": "ms"}).fails("Invalid", "meters don't keep")
	})
}
