//go:build long

package packages

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

func TestAServiceStartsAfterItsMeterHasChanged(t *testing.T) {
	each(t, func(s *scene) {
		original := with{"topics": s.name, "sum": "usd"}
		s.log.call("create_meter", s.name, original).ok()
		change := oncelog.MeterChange{Topics: []string{s.name, s.name + ".batch"}, Where: []string{"!free"}, Aliases: []string{"usd=cost"}}
		_, err := s.nodes.log.ChangeMeter(s.Context(), s.name, change)
		require.NoError(s, err)
		s.log.call("create_meter", s.name, original).ok()
		s.fill(obj{"usd": 1}, obj{"usd": 9, "cost": 2}, obj{"usd": 4, "free": true})
		s.log.call("meter_totals", s.name).returns(`{"rows":[{"count":2,"sum":{"usd":"3"}}]}`)
	})
}

func TestADryRunCreatesNoMeter(t *testing.T) {
	each(t, func(s *scene) {
		s.fill(obj{"usd": 1}, obj{"free": true})
		balance := with{"topics": s.name, "sum": "usd", "grants": s.name + ".grant"}
		s.log.call("preview_meter", s.name, balance).returns(`{"differs":true,"warnings":[]}`)
		_, err := s.nodes.log.Meter(s.Context(), s.name, oncelog.Linearizable)
		require.ErrorIs(s, err, oncelog.ErrNotFound)
		s.log.call("create_meter", s.name, balance).ok()
		s.log.call("preview_meter", s.name, balance).returns(`{"differs":false}`)
	})
}
