//go:build long

package benchmarks

import (
	"bytes"
	"fmt"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/rig"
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

// One node gets events in batches, and "backup restore" then applies their segments.
func BenchmarkRestore(b *testing.B) {
	for _, events := range []int{1_000_000, 10_000_000} {
		b.Run(fmt.Sprint("events=", events), func(b *testing.B) {
			program, dir := nodetest.Program(b), b.TempDir()
			plain := startSubject(b, program, 1)
			publishing := plain.fill(b, 10_000, events)
			require.NoError(b, plain.Close())
			s := startSubject(b, program, 1, fmt.Sprintf("backup-to = %q", dir))
			require.Eventually(b, func() bool {
				view, err := s.log.Cluster(b.Context())
				return err == nil && view.Backup.CopiedEntry > 0
			}, rig.Patience, time.Millisecond)
			s.fill(b, 10_000, events)
			require.NoError(b, s.Nodes()[0].Stop(b.Context()))
			for b.Loop() {
				restore := exec.Command(program, "backup", "restore", "--from", dir, "--data-dir", b.TempDir(), "--output", "json")
				out, err := restore.Output()
				require.NoError(b, err)
				require.True(b, bytes.Contains(out, fmt.Appendf(nil, `"position": %d,`, s.sent.Load())), "%s", out)
				b.ReportMetric(float64(restore.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)/1024, "peak-MiB")
			}
			b.ReportMetric(float64(events*b.N)/b.Elapsed().Seconds()/publishing.rate(), "restore/publish")
		})
	}
}
