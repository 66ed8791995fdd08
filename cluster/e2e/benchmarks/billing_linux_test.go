//go:build long

package benchmarks

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// What the checks of usage and of queries cost, next to the last release.
func BenchmarkBillingNextToTheLastRelease(b *testing.B) {
	now, earlier := nodetest.Program(b), earlierProgram(b)
	for name, withHold := range map[string]bool{"batches": false, "batches-with-a-hold": true} {
		b.Run(name, func(b *testing.B) {
			compareVersions(b, now, earlier, func(b *testing.B, program string) turnResult { return measureBilling(b, program, withHold) })
		})
	}
	for name, settings := range map[string][]string{"totals": nil, "totals-with-columns": {sixColumns}} {
		b.Run(name, func(b *testing.B) {
			compareSides(b, "now", prepareInvoices(b, now, settings), "earlier", prepareInvoices(b, earlier, settings))
		})
	}
}

const pricedCallSchema = `{"required": ["customer", "usd"], "properties": {
	"customer": {"type": "string"}, "input_tokens": {"type": "integer", "minimum": 0}, "usd": {"type": "string", "pattern": "^[0-9]"}}}`

// measureBilling sends batches to three nodes with a schema, four meters and a balance. With an open hold, any event may be
// its settlement.
func measureBilling(b *testing.B, program string, withHold bool) turnResult {
	s := startSubject(b, program, 3)
	defer s.discard(b)
	rig.SetSchema(b, s.Cluster, oncelog.Schema{Topic: rig.UsageTopic, Document: []byte(pricedCallSchema)})
	for _, m := range []oncelog.Meter{
		{Name: "input", Sum: "input_tokens", By: []string{"customer"}, Window: "month"},
		{Name: "output", Sum: "output_tokens", By: []string{"customer"}, Window: "month"},
		{Name: "calls", By: []string{"model"}, Window: "hour", Where: []string{"status<400"}},
		{Name: "revenue", Sum: "usd", By: []string{"model"}, Window: "day"},
		{Name: "wallet", Sum: "usd", By: []string{"customer"}, Grants: "grant"},
	} {
		m.Topics = []string{rig.UsageTopic}
		s.create(b, m)
	}
	if withHold {
		estimate := rig.Event(rig.UsageTopic, "held")
		estimate.Payload = []byte(`{"customer":"c1","input_tokens":1,"usd":"1"}`)
		hold := oncelog.NewHold(estimate, oncelog.Limits{"input": plenty})
		hold.TTL = time.Hour
		_, err := s.log.Hold(b.Context(), hold)
		require.NoError(b, err)
	}
	w := s.pricedCalls(batchers, batchEvents, time.Millisecond)
	before := cpuSeconds(b, s.Cluster)
	w.runFor(b, turnLength(b))
	_, err := s.WaitCaughtUp(b.Context())
	require.NoError(b, err)
	used := cpuSeconds(b, s.Cluster) - before
	return turnResult{"events/s": w.rate(), "cpu-µs/event": used * 1e6 / float64(w.count.Load())}
}

// prepareInvoices fills a node with a million events, and returns a function that sums them by model for one turn.
func prepareInvoices(b *testing.B, program string, settings []string) func() turnResult {
	s := startSubject(b, program, 1, settings...)
	w := s.pricedCalls(batchers, batchEvents, time.Millisecond)
	w.most = million
	require.NoError(b, w.run(b.Context()))
	s.awaitColumns(b)
	invoice := oncelog.Aggregation{
		Query:     oncelog.Query{Topics: []string{rig.UsageTopic}, Where: []string{"status!=500"}, Since: firstCall},
		Functions: []oncelog.Function{oncelog.Sum.Of("usd"), oncelog.Sum.Of("input_tokens")}, By: []string{"model"},
	}
	return func() turnResult {
		before, begun, scans := cpuSeconds(b, s.Cluster), time.Now(), 0.0
		for ; time.Since(begun) < turnLength(b); scans++ {
			totals, err := s.log.Aggregate(b.Context(), invoice, oncelog.Linearizable)
			require.NoError(b, err)
			require.EqualValues(b, w.count.Load(), totals.Count)
		}
		return turnResult{"totals/s": scans / time.Since(begun).Seconds(), "cpu-ms/total": (cpuSeconds(b, s.Cluster) - before) * 1e3 / scans}
	}
}
