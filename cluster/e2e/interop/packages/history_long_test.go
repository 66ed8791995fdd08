//go:build long

package packages

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
)

func TestAPartialHistoryHasNoZerosForUnknownFigures(t *testing.T) {
	each(t, func(s *scene) {
		// Other scenes expect the shared log to have all its events.
		s = newScene(s.T, s.driver.driver, ownNodes(s.T, cluster.Options{Nodes: 1}))
		s.front = newFront(s.T, s.nodes.Targets())
		s.log = s.client(patience / 2)
		where := obj{"customer": s.name}
		s.log.call("create_meter", s.name, with{"topics": s.name, "sum": "tokens", "by": "customer", "grants": "grant"}).ok()
		for _, tokens := range []int{1, 2, 4} {
			s.log.call("publish", s.name, s.usage(tokens)).stores()
		}
		s.log.call("meter_history", s.name, with{"where": where, "partial": true, "limit": 1}).
			returns(`{"missing_through":null,"brought_forward":null,"lines":[{"credit":"-1"}]}`)

		_, err := s.nodes.log.Erase(s.Context(), oncelog.Erasure{IDs: []uint64{2}})
		require.NoError(s, err)
		s.log.call("meter_history", s.name, with{"where": where, "partial": false}).fails("Invalid", "would be wrong")
		s.log.call("meter_history", s.name, with{"where": where, "partial": true}).
			returns(`{"partial":true,"missing_through":2,"brought_forward":"-3","lines":[
				{"amount":"1","credit":null,"balance":null},{"amount":"4","credit":"-7","balance":"0"}]}`)
	})
}
