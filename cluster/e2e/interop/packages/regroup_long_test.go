//go:build long

package packages

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

// If the node ignored by or distinct, a client would take its rows for the regrouped ones.
func TestANodeThatCannotRegroupSaysSo(t *testing.T) {
	t.Parallel()
	n := nodeOfEarlierRelease(t)
	for _, q := range []oncelog.MeterQuery{{By: []string{"customer"}}, {Distinct: []string{"customer"}}} {
		_, err := n.log.MeterTotals(t.Context(), "tokens", q, oncelog.Linearizable)
		require.ErrorIs(t, err, errors.ErrUnsupported)
		require.ErrorContains(t, err, "can't regroup a meter's rows with by or distinct: upgrade it")
	}
	for _, d := range drivers {
		t.Run(d.name, func(t *testing.T) {
			program(t, d.language)
			s := newScene(t, d, n)
			s.front = newFront(t, n.Targets())
			log := s.client(patience / 2)
			for _, parameter := range []string{"by", "distinct"} {
				log.call("meter_totals", "tokens", with{parameter: "customer"}).fails("Invalid", "unknown parameter")
			}
		})
	}
}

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
