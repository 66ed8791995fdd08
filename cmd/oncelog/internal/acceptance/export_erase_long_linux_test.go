//go:build long

package acceptance

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/gzip"
	"github.com/prometheus/procfs"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// Each file has more than a row group, and ten of them have more events than would fit into the limit.
func TestExportEraseNeedsNoMoreMemoryForTenTimesTheFiles(t *testing.T) {
	testenv.Slow(t) // The race detector would also triple the program's memory.
	var lines, columns bytes.Buffer
	linesWriter := gzip.NewWriter(&lines)
	columnsWriter, err := parquetfile.NewWriter(&columns, []parquetfile.Column{{Name: "customer", Field: "customer", Type: "string"}})
	require.NoError(t, err)
	for i := range 30_000 {
		r := &oncelog.Record{ID: uint64(100 + i), ProcessedAt: time.Unix(1, 0), Event: oncelog.Event{
			Topic: "usage", EventID: fmt.Sprint(i), Source: "api", Timestamp: time.Unix(1, 0),
			Payload: fmt.Appendf(nil, `{"customer":"c%d","note":%q}`, i%10, strings.Repeat(fmt.Sprintf("%08x", i), 125)),
		}}
		for w, event := range map[io.Writer][]byte{
			linesWriter: append(wire.AppendRecord(nil, r), '\n'), columnsWriter: parquetfile.AppendEvent(nil, r),
		} {
			_, err := w.Write(event)
			require.NoError(t, err)
		}
	}
	require.NoError(t, linesWriter.Close())
	require.NoError(t, columnsWriter.Close())

	for name, content := range map[string][]byte{"%020d.jsonl.gz": lines.Bytes(), "processed_date=1970-01-01/%020d.parquet": columns.Bytes()} {
		for _, files := range []int{1, 10} {
			dir := t.TempDir()
			for i := range files {
				path := filepath.Join(dir, fmt.Sprintf(name, i+1))
				require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
				require.NoError(t, os.WriteFile(path, content, 0o600))
			}
			out, peak := peakMemoryOf(t, "export", "erase", dir, "--where=customer=c7", "--yes", "--json")
			require.Contains(t, out, fmt.Sprintf(`"erased": %d,`, 3000*files))
			t.Logf("%d MiB for %d of %s", peak>>20, files, filepath.Ext(name))
			require.Less(t, peak, uint64(200<<20))
		}
	}
}

// peakMemoryOf runs a command in its own process. The peak that Wait reports would include the test's memory.
func peakMemoryOf(t *testing.T, args ...string) (out string, peak uint64) {
	t.Helper()
	var printed strings.Builder
	cmd := exec.CommandContext(t.Context(), programPath(t), args...)
	cmd.Stdout = &printed
	require.NoError(t, cmd.Start())
	process, err := procfs.NewProc(cmd.Process.Pid)
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	for {
		select {
		case err := <-ended:
			require.NoError(t, err)
			require.Positive(t, peak)
			return printed.String(), peak
		case <-time.After(5 * time.Millisecond):
			if status, err := process.NewStatus(); err == nil {
				peak = max(peak, status.VmHWM)
			}
		}
	}
}
