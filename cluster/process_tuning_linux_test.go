package cluster

import (
	"debug/buildinfo"
	"fmt"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/internal/testkit/nodetest"
)

// A node's process gets huge pages and relaxed timers, without using the memory that it reserves for
// that. A program that embeds a node gets neither.
func TestOnlyServeTunesItsProcess(t *testing.T) {
	t.Parallel()
	read := func(pid int, file string) string {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
		require.NoError(t, err)
		return string(text)
	}
	const relaxed = "2000000\n"
	program := nodetest.Program(t)
	served, err := StartProcesses(t.Context(), program, Options{Nodes: 1, Timeout: patience, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, served)
	pid := served.Nodes()[0].PID()
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err == nil {
		require.Regexp(t, `VmFlags:.* hg\b`, read(pid, "smaps"))
	}
	info, err := buildinfo.ReadFile(program)
	require.NoError(t, err)
	// Only root may read the timer slack of another process.
	if slices.Contains(info.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "0"}) && os.Getuid() == 0 {
		require.Equal(t, relaxed, read(pid, "timerslack_ns"))
	}
	peakKiB, err := strconv.Atoi(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindStringSubmatch(read(pid, "status"))[1])
	require.NoError(t, err)
	require.Less(t, peakKiB, 256<<10)

	embedded, err := StartInProcess(t.Context(), Options{Nodes: 1, Timeout: patience, Dir: t.TempDir()})
	require.NoError(t, err)
	nodetest.CloseLater(t, embedded)
	require.NotRegexp(t, `VmFlags:.* hg\b`, read(os.Getpid(), "smaps"))
}
