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
