//go:build long

package benchmarks

import (
	"fmt"
	"testing"

	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// Two clusters get the same load in turns. One copies its log to a directory, so often that it does that work
// during its own turns.
func BenchmarkBackupTo(b *testing.B) {
	for name, load := range publishingLoads {
		b.Run(name, func(b *testing.B) {
			program := nodetest.Program(b)
			with := startSubject(b, program, 3, fmt.Sprintf("backup-to = %q", b.TempDir()), `backup-every = "250ms"`)
			without := startSubject(b, program, 3)
			copied, plain := load(with), load(without)
			inTurns(b, copied, plain)
			reportRatio(b, "backup", copied, "none", plain)
			b.ReportMetric(with.peakMiB(b)-without.peakMiB(b), "more-MiB")
		})
	}
}
