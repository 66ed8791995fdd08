//go:build long

package benchmarks

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/rig"
)

func TestMain(m *testing.M) { rig.Main(m) }

// A node that hangs should delay a restart by about 1.5 s, compared with a node that is off: half
// a second for gossip, and one for its status.
func BenchmarkRestartWithoutTheThirdNode(b *testing.B) {
	c, err := cluster.NewProcesses(nodetest.Program(b), cluster.Options{Timeout: rig.Patience, Dir: b.TempDir(), SlowHandover: true})
	require.NoError(b, err)
	defer func() { require.NoError(b, c.Close()) }()
	var off, hung time.Duration
	for b.Loop() {
		off += rig.RestartTwoOfThree(b, c, false)
		hung += rig.RestartTwoOfThree(b, c, true)
	}
	b.ReportMetric(off.Seconds()/float64(b.N), "s/off")
	b.ReportMetric(hung.Seconds()/float64(b.N), "s/hung")
}
