//go:build long

package benchmarks

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

const (
	thresholdsTurn = 100_000
	// quota is each customer's limit or allowance, in tokens. It lasts for about 40 turns.
	quota = "200000"
)

// thresholdsCase is a load of BenchmarkThresholds. Without thresholds, it compares two versions.
type thresholdsCase struct {
	name       string
	meter      oncelog.Meter
	thresholds oncelog.Thresholds
}

// One node with thresholds next to one without, and one without next to an earlier version. Both get the same events
// in turns. In 40 turns, nearly every customer crosses each threshold once.
func BenchmarkThresholds(b *testing.B) {
	percent := []string{"80", "95"}
	for _, c := range []thresholdsCase{
		{name: "unused-plain", meter: tokensMeter},
		{name: "unused-balance", meter: tokensBalance()},
		{"total", tokensMeter, oncelog.Thresholds{Notices: "billing", Total: []string{"160000", "190000"}}},
		{"percent", tokensMeter, oncelog.Thresholds{Notices: "billing", Percent: percent, Of: "quota"}},
		{"balance", tokensBalance(), oncelog.Thresholds{Notices: "billing", Percent: percent, Balance: []string{"20000"}}},
	} {
		b.Run(c.name, c.compare)
	}
}

func (c thresholdsCase) compare(b *testing.B) {
	first, otherProgram := c.start(b, nodetest.Program(b)), nodetest.Program(b)
	if c.thresholds.IsZero() {
		otherProgram = earlierProgram(b)
	} else {
		_, err := first.log.SetThresholds(b.Context(), c.meter.Name, c.thresholds)
		require.NoError(b, err)
	}
	second := c.start(b, otherProgram)
	firstLoad, secondLoad := first.batchesWithQuota(), second.batchesWithQuota()
	firstBefore, secondBefore := cpuSeconds(b, first.Cluster), cpuSeconds(b, second.Cluster)
	for both := []*workload{firstLoad, secondLoad}; b.Loop(); slices.Reverse(both) {
		for _, w := range both {
			w.most += thresholdsTurn
			require.NoError(b, w.run(b.Context()))
		}
	}
	firstCPU := (cpuSeconds(b, first.Cluster) - firstBefore) / float64(firstLoad.count.Load())
	secondCPU := (cpuSeconds(b, second.Cluster) - secondBefore) / float64(secondLoad.count.Load())
	b.ReportMetric(firstCPU*1e6, "cpu-µs/event")
	b.ReportMetric(secondCPU/firstCPU, "cpu-ratio")
	b.ReportMetric(firstLoad.rate(), "events/s")
	b.ReportMetric(firstLoad.rate()/secondLoad.rate(), "rate-ratio")

	all := oncelog.Aggregation{Query: oncelog.Query{Topics: []string{"billing"}}}
	notices, err := first.log.Aggregate(b.Context(), all, oncelog.Linearizable)
	require.NoError(b, err)
	b.ReportMetric(float64(notices.Count), "notices")
}

// start starts a node on which each customer has a row.
func (c thresholdsCase) start(b *testing.B, program string) *subject {
	s := startSubject(b, program, 1)
	s.create(b, c.meter)
	if c.meter.IsBalance() {
		grants := make([]oncelog.Event, manyCustomers)
		for i := range grants {
			grants[i] = rig.Event(c.meter.Grants, fmt.Sprint(i))
			grants[i].Payload = fmt.Appendf(nil, `{"customer":"c%d","tokens":%s,"starts":%q,"expires":"2100-01-01T00:00:00Z"}`,
				i, quota, usageTime)
		}
		_, err := s.log.PublishBatch(b.Context(), grants)
		require.NoError(b, err)
	}
	s.fill(b, manyCustomers, thresholdsTurn)
	return s
}

// batchesWithQuota is batches with a quota at the end of each payload.
func (s *subject) batchesWithQuota() *workload {
	return s.posting(batchers, batchEvents, "/publish/batch", func(dst []byte) []byte {
		for range batchEvents {
			dst = s.appendNext(append(dst, ','), manyCustomers, "")
			dst = append(dst[:len(dst)-len("}}")], `,"quota":`+quota+`}}`...)
		}
		dst[0] = '['
		return append(dst, ']')
	})
}
