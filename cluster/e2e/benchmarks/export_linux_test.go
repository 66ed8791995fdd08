//go:build long

package benchmarks

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// One node has a million events, or ONCELOG_EXPORT_EVENTS.
// They are exported as JSON lines and as Parquet with three columns, in turns. Then 300 random
// payloads of 1 MB are exported as Parquet, once with a column that holds their whole text.
func BenchmarkExportAsParquet(b *testing.B) {
	events, err := strconv.Atoi(cmp.Or(os.Getenv("ONCELOG_EXPORT_EVENTS"), "1000000"))
	require.NoError(b, err)
	c, err := cluster.StartProcesses(b.Context(), nodetest.Program(b), cluster.Options{Nodes: 1, Timeout: rig.Patience, Dir: b.TempDir()})
	require.NoError(b, err)
	defer func() { require.NoError(b, c.Close()) }()
	rig.PublishUsage(b, c, 0, events)
	export := func(total *cost, flags ...string) {
		dir := b.TempDir()
		total.add(b, rig.ExportCommand(b, c.Targets(), dir, flags...), dir)
	}
	flags := []string{"--format=parquet", "--column=customer", "--column=tokens:integer", "--column=amount:decimal"}
	var lines, parquet, large, largeColumn cost
	for b.Loop() {
		export(&lines)
		export(&parquet, flags...)
	}
	publishNoise(b, c, 300)
	export(&large, append(flags, "--topic=noise")...)
	export(&largeColumn, append(flags, "--topic=noise", "--column=noise")...)

	all := float64(events * b.N)
	for name, total := range map[string]cost{"jsonl": lines, "parquet": parquet} {
		b.ReportMetric(all/total.time.Seconds(), name+"-events/s")
		b.ReportMetric(float64(total.cpu)/all, name+"-cpu-ns/event")
		b.ReportMetric(float64(total.fileBytes)/all, name+"-B/event")
		b.ReportMetric(float64(total.peakBytes)/(1<<20), name+"-MiB")
	}
	b.ReportMetric(float64(large.peakBytes)/(1<<20), "large-MiB")
	b.ReportMetric(float64(largeColumn.peakBytes)/(1<<20), "large-column-MiB")
}

// publishNoise stores random payloads of 1 MB.
func publishNoise(b *testing.B, c *cluster.Cluster, events int) {
	b.Helper()
	log, err := c.Client()
	require.NoError(b, err)
	defer log.Close()
	random, noise := rand.NewChaCha8([32]byte{}), make([]byte, 750_000)
	for i := range events {
		_, _ = random.Read(noise)
		_, err := log.PublishBatch(b.Context(), []oncelog.Event{{
			Topic: "noise", EventID: strconv.Itoa(i), Source: "api", Timestamp: time.Now(),
			Payload: fmt.Appendf(nil, `{"noise":"%s","customer":"a","tokens":1,"amount":1}`, base64.StdEncoding.EncodeToString(noise)),
		}})
		require.NoError(b, err)
	}
}

// cost is what several runs of a command have needed.
type cost struct {
	time, cpu time.Duration
	fileBytes int64
	peakBytes uint64
}

// add runs a command that writes compressed files to a directory.
func (c *cost) add(b *testing.B, cmd *exec.Cmd, dir string) {
	b.Helper()
	cmd.Stderr = os.Stderr
	begun := time.Now()
	require.NoError(b, cmd.Start())
	process, err := procfs.NewProc(cmd.Process.Pid)
	require.NoError(b, err)
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	// The peak that Wait reports would include the memory of this process, from before the exec.
	for running := true; running; {
		select {
		case err := <-ended:
			require.NoError(b, err)
			running = false
		case <-time.After(10 * time.Millisecond):
			if status, err := process.NewStatus(); err == nil {
				c.peakBytes = max(c.peakBytes, status.VmHWM)
			}
		}
	}
	c.time += time.Since(begun)
	c.cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	paths := rig.ExportedFiles(b, dir)
	require.NotEmpty(b, paths)
	for _, path := range paths {
		info, err := os.Stat(path)
		require.NoError(b, err)
		c.fileBytes += info.Size()
	}
}
