//go:build long

package benchmarks

import (
	"fmt"
	"testing"

	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/httpapi/client"
)

// From a few publishers to far more than three nodes can serve. Each turn has a new cluster.
func BenchmarkOverload(b *testing.B) {
	now, earlier := nodetest.Program(b), earlierProgram(b)
	for _, load := range []struct{ publishers, batch int }{
		{6, 1}, {96, 1}, {500, 1}, {6, 1000}, {96, 1000}, {500, 1000}, {500, 5000},
	} {
		b.Run(fmt.Sprintf("%dx%d", load.publishers, load.batch), func(b *testing.B) {
			compareVersions(b, now, earlier, func(b *testing.B, program string) turnResult {
				s := startSubject(b, program, 3)
				defer s.discard(b)
				return s.throughput(b, load.publishers, load.batch, client.WithoutPreferringLeader())
			})
		})
	}
}
