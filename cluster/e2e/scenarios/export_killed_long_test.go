//go:build long

package scenarios

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/wire"
	"github.com/oncelog/oncelog/internal/sleep"
)

// An export is killed at random moments, while leaders are killed and finished files are moved away.
// Afterwards, each event is in exactly one file. For the full size, run
//
//	ONCELOG_EXPORT_EVENTS=1000000 ONCELOG_EXPORT_KILLS=50 go test -tags long ./cluster/e2e/scenarios -run TestExportSurvivesKills -v
func TestExportSurvivesKills(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"jsonl", "parquet"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			testExportSurvivesKills(t, format)
		})
	}
}

func testExportSurvivesKills(t *testing.T, format string) {
	events, kills := rig.NumberFromEnv(t, "ONCELOG_EXPORT_EVENTS", 20_000), rig.NumberFromEnv(t, "ONCELOG_EXPORT_KILLS", 8)
	seed := rig.NumberFromEnv(t, "ONCELOG_SEED", 1)
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	c := rig.Processes(t)
	rig.PublishUsage(t, c, 0, events)

	// An event's line has about 230 bytes and its row 140, so there are about 8 files for each kill.
	// Until it's killed, a run finishes 2 on average.
	fileSize := strconv.Itoa(events * map[string]int{"jsonl": 230, "parquet": 140}[format] / (8 * kills))
	l := &lake{dir: t.TempDir(), bucket: t.TempDir()}
	var killed, leaders, drafts int
	for killed < kills {
		// The leader comes first, so that the export is reading from the node that is killed.
		leader := rig.Leader(t, c)
		targets := []string{leader.URL()}
		for _, n := range rig.Others(c, leader) {
			targets = append(targets, n.URL())
		}
		run := rig.ExportCommand(t, targets, l.dir, "--format", format, "--file-size", fileSize)
		ended := startWatched(t, run)
		perFile := l.awaitFile(t, ended)
		if killed%10 == 1 {
			require.NoError(t, leader.Kill())
			leaders++
			l.move(t)
			l.awaitFile(t, ended)
		}
		// The moment is anywhere in the work on the next file or two.
		sleep.For(t.Context(), rig.Between(random, 0, min(perFile, 100*time.Millisecond)+time.Millisecond))
		_ = run.Process.Kill() // it may have ended
		<-ended
		if run.ProcessState.Success() { // on a busy machine, the export can outrun the test
			rig.PublishUsage(t, c, events, events+events/4)
			events += events / 4
		} else {
			require.Equal(t, syscall.SIGKILL, run.ProcessState.Sys().(syscall.WaitStatus).Signal(), "%s", run.Stderr)
			killed++
		}
		left, err := filepath.Glob(filepath.Join(l.dir, ".*.draft"))
		require.NoError(t, err)
		drafts += len(left)
		l.move(t)
		require.NoError(t, c.Start(t.Context()))
	}
	said, err := rig.ExportCommand(t, c.Targets(), l.dir, "--format", format, "--file-size", fileSize).CombinedOutput()
	require.NoError(t, err, "%s", said)
	l.move(t)
	files := l.requireEachEventOnce(t, events)
	t.Logf("seed %d: %d events, each in one of %d files, after %d kills of the export (%d left a draft) and %d of the leader",
		seed, events, files, killed, drafts, leaders)
}

// startWatched starts a command, and returns a channel that is closed when it has ended.
func startWatched(t *testing.T, cmd *exec.Cmd) <-chan struct{} {
	t.Helper()
	cmd.Stderr = new(bytes.Buffer)
	require.NoError(t, cmd.Start())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_ = cmd.Wait() // the caller looks at ProcessState
	}()
	return ended
}

// lake is an export's directory, and the place where its finished files are moved to.
type lake struct{ dir, bucket string }

// move moves the finished files away, and returns their number. No name may appear twice.
func (l *lake) move(t *testing.T) int {
	t.Helper()
	paths := rig.ExportedFiles(t, l.dir)
	for _, path := range paths {
		moved := filepath.Join(l.bucket, filepath.Base(path))
		require.NoFileExists(t, moved)
		require.NoError(t, os.Rename(path, moved))
	}
	return len(paths)
}

// awaitFile waits until it has moved a file or the export has ended, and returns how long that took.
func (l *lake) awaitFile(t *testing.T, ended <-chan struct{}) time.Duration {
	t.Helper()
	begun := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), rig.Patience)
	defer cancel()
	for l.move(t) == 0 {
		select {
		case <-ended:
			return 0
		case <-ctx.Done():
			require.FailNow(t, "the export writes no file")
		case <-time.After(time.Millisecond):
		}
	}
	return time.Since(begun)
}

// requireEachEventOnce checks that the moved files have the events 1 to last in order, and returns the
// number of files.
func (l *lake) requireEachEventOnce(t *testing.T, last int) int {
	t.Helper()
	files, err := os.ReadDir(l.bucket)
	require.NoError(t, err)
	next := 1
	var decoder wire.Decoder
	for _, file := range files {
		if file.Name() == fmt.Sprintf("%020d.parquet", next) {
			type row struct {
				ID      int    `parquet:"id"`
				EventID string `parquet:"event_id"`
			}
			rows, err := parquet.ReadFile[row](filepath.Join(l.bucket, file.Name()))
			require.NoError(t, err)
			for _, r := range rows {
				require.Equal(t, row{next, strconv.Itoa(next)}, r, file.Name())
				next++
			}
			continue
		}
		require.Equal(t, fmt.Sprintf("%020d.jsonl.gz", next), file.Name())
		content, err := os.ReadFile(filepath.Join(l.bucket, file.Name()))
		require.NoError(t, err)
		text, err := gzip.NewReader(bytes.NewReader(content))
		require.NoError(t, err)
		lines := bufio.NewScanner(text)
		for ; lines.Scan(); next++ {
			if r, err := decoder.Record(lines.Bytes()); err != nil || r.ID != uint64(next) || r.EventID != strconv.Itoa(next) {
				t.Fatalf("%s has %s instead of event %d: %v", file.Name(), lines.Bytes(), next, err)
			}
		}
		require.NoError(t, lines.Err(), file.Name())
	}
	require.Equal(t, last, next-1)
	return len(files)
}
