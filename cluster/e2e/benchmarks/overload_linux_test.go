//go:build long

package benchmarks

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// From a few publishers to far more than three nodes can serve. Each turn has a new cluster.
func BenchmarkOverload(b *testing.B) {
	now, earlier := nodetest.Program(b), earlierProgram(b)
	for _, load := range []bulkLoad{
		{publishers: 6, batch: 1},
		{publishers: 96, batch: 1},
		{publishers: 500, batch: 1},
		{publishers: 6, batch: 1000},
		{publishers: 96, batch: 1000},
		{publishers: 500, batch: 1000},
		{publishers: 500, batch: 5000},
	} {
		b.Run(fmt.Sprintf("%dx%d", load.publishers, load.batch), func(b *testing.B) { compareVersions(b, now, earlier, load.measure) })
	}
}

// measure runs a load for a turn, on a new cluster without meters.
func (load bulkLoad) measure(b *testing.B, program string) turnResult {
	transport := &http.Transport{MaxIdleConnsPerHost: load.publishers}
	s := biller{startSubject(b, program, 3), &http.Client{Transport: transport}}
	defer s.discard(b)
	defer transport.CloseIdleConnections()
	before := cpuSeconds(b, s.Cluster)
	result := s.bulkTurn(b, load)
	s.settle(b)
	stats, err := s.log.Stats(b.Context(), oncelog.Linearizable)
	require.NoError(b, err)
	result["cpu-µs/event"] = (cpuSeconds(b, s.Cluster) - before) * 1e6 / float64(stats.Unique)
	result["MiB-peak"] = s.peakMiB(b)
	return result
}
