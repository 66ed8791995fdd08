//go:build long

package benchmarks

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
)

// Batches with a meter that has got an alias, next to the same events with an unchanged meter. With "unused", no event has
// the alias yet, so the meter reads each payload to its end. With "used", each event has both names.
func BenchmarkMeterWithAnAlias(b *testing.B) {
	for name, alias := range map[string]string{"unused": "tokens=units", "used": "tokens=output"} {
		b.Run(name, func(b *testing.B) {
			changed, unchanged := withRows(b, nodetest.Program(b), manyCustomers), withRows(b, nodetest.Program(b), manyCustomers)
			_, err := changed.log.ChangeMeter(b.Context(), tokensMeter.Name, oncelog.MeterChange{Aliases: []string{alias}})
			require.NoError(b, err)
			with, without := changed.fourAmounts(manyCustomers), unchanged.fourAmounts(manyCustomers)
			inTurns(b, with, without)
			reportRatio(b, "alias", with, "plain", without)
		})
	}
}
