//go:build long

package packages

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Only four meters of the shared cluster can have thresholds, so each client uses one at a time.
func TestThresholds(t *testing.T) {
	each(t, func(s *scene) {
		notices := s.name + ".notices"
		s.log.call("create_meter", s.name, with{"topics": s.name, "sum": "tokens", "by": "customer"}).ok()
		s.log.call("set_thresholds", s.name, with{"notices": notices, "balance": 0}).fails("Invalid", "/balance")
		s.log.call("set_thresholds", s.name, with{"notices": notices, "percent": "most", "of": "quota"}).fails("Invalid", "/percent")
		s.log.call("set_thresholds", s.name, with{
			"notices": notices, "percent": []any{99.5, "80"}, "of": "quota", "total": exact("9007199254740993"),
		}).ok()
		s.log.call("meter_thresholds", s.name).
			returns(text(`{"notices":%q,"percent":["80","99.5"],"of":"quota","total":["9007199254740993"],"balance":[]}`, notices))

		// The settlement copies the quota from its hold.
		estimate := obj{"customer": "acme", "tokens": 100, "quota": 100}
		s.log.call("hold", s.name, estimate, with{"limits": obj{s.name: 100}}).object().call("settle", obj{"tokens": 85}).stores()
		s.log.call("remove_thresholds", "").fails("Invalid", "isn't the name of a meter")
		for range 2 {
			s.log.call("remove_thresholds", s.name).ok()
		}
		require.Contains(s, []string{"", "null"}, string(s.log.call("meter_thresholds", s.name).ok().Result))
		s.log.call("publish", s.name, estimate).stores()
		s.log.call("events", with{"topics": notices}).object().call("take", 2).
			returns(`[{"payload":{"customer":"acme","notice":{"reached":{"percent":"80"},"total":"85","of":"100"}}}]`)
	})
}
