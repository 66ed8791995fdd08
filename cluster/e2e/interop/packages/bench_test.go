//go:build long

package packages

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// BenchmarkPackages prints each client's calls per second and latency, next to the same requests through its
// bare HTTP library. The two take turns at the leader of three nodes, for ONCELOG_SECONDS each (2).
//
//	go test -tags long ./cluster/e2e/interop/packages -run '^$' -bench Packages
func BenchmarkPackages(b *testing.B) {
	n := ownNodes(b, cluster.Options{})
	leader, err := n.Leader(b.Context())
	require.NoError(b, err)
	seconds := cmp.Or(os.Getenv("ONCELOG_SECONDS"), "2")
	lines := run(b, "", environment(), program(b, "python"), "testdata/bench.py", leader.URL(), seconds) +
		run(b, "", environment(), program(b, "node"), "testdata/bench.mjs", leader.URL(), seconds)

	fmt.Println("client       call         callers  calls/s  p50 ms  p99 ms   bare/s  p50 ms  p99 ms  share")
	lowest := 100.0
	for line := range strings.Lines(lines) {
		var client, call string
		var callers int
		var own, bare struct{ rate, p50, p99 float64 }
		_, err := fmt.Sscan(line, &client, &call, &callers, &own.rate, &own.p50, &own.p99, &bare.rate, &bare.p50, &bare.p99)
		require.NoError(b, err, line)
		share := 100 * own.rate / bare.rate
		lowest = min(lowest, share)
		fmt.Printf("%-12s %-12s %7d %8.0f %7.1f %7.1f %8.0f %7.1f %7.1f %5.0f%%\n",
			client, call, callers, own.rate, own.p50, own.p99, bare.rate, bare.p50, bare.p99, share)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(lowest, "lowest-%")
}

// BenchmarkTemporaryNode measures how long a test waits until its node is ready.
func BenchmarkTemporaryNode(b *testing.B) {
	program := nodetest.Program(b)
	for b.Loop() {
		cmd := exec.CommandContext(b.Context(), program, "serve", "--temporary")
		in, err := cmd.StdinPipe()
		require.NoError(b, err)
		out, err := cmd.StdoutPipe()
		require.NoError(b, err)
		require.NoError(b, cmd.Start())
		_, err = bufio.NewReader(out).ReadString('\n')
		b.StopTimer()
		require.NoError(b, errors.Join(err, in.Close(), cmd.Wait()))
		b.StartTimer()
	}
}
