package cluster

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
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/httpapi/wire"
)

// publishUsage stores the events with the positions after+1 to last. Their event_id is their position.
func publishUsage(tb testing.TB, c *Cluster, after, last int) {
	tb.Helper()
	log, err := c.Client()
	require.NoError(tb, err)
	defer log.Close()
	random := rand.New(rand.NewPCG(1, uint64(after)))
	for after < last {
		batch := make([]oncelog.Event, min(2000, last-after))
		for i := range batch {
			after++
			batch[i] = oncelog.Event{
				Topic: "usage", EventID: strconv.Itoa(after), Source: "api", Timestamp: time.Unix(1.8e9+int64(after), 0),
				Payload: fmt.Appendf(nil, `{"customer":"customer-%d","request":"%016x","tokens":%d,"amount":%d.%06d}`,
					random.IntN(1000), random.Uint64(), random.IntN(5000), random.IntN(100), random.IntN(1e6)),
			}
		}
		_, err := log.PublishBatch(tb.Context(), batch)
		require.NoError(tb, err)
	}
}

// exportCommand returns a command that exports all events of a cluster.
func exportCommand(tb testing.TB, targets []string, dir string, flags ...string) *exec.Cmd {
	tb.Helper()
	args := []string{"export", "--dir", dir, "--timeout", patience.String(), "--targets", strings.Join(targets, ",")}
	return exec.CommandContext(tb.Context(), nodetest.Program(tb), append(args, flags...)...)
}

// An export is killed at random moments, while leaders are killed and finished files are moved away.
// Afterwards, each event is in exactly one file. For the full size, run
//
//	ONCELOG_EXPORT_EVENTS=1000000 ONCELOG_EXPORT_KILLS=50 go test ./cluster -run TestExportSurvivesKills -v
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
	events, kills := numberFrom(t, "ONCELOG_EXPORT_EVENTS", 20_000), numberFrom(t, "ONCELOG_EXPORT_KILLS", 8)
	seed := numberFrom(t, "ONCELOG_SEED", 1)
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	c := processes(t)
	publishUsage(t, c, 0, events)

	// An event's line has about 230 bytes and its row 140, so there are about 8 files for each kill.
	// Until it's killed, a run finishes 2 on average.
	fileSize := strconv.Itoa(events * map[string]int{"jsonl": 230, "parquet": 140}[format] / (8 * kills))
	l := &lake{dir: t.TempDir(), bucket: t.TempDir()}
	var killed, leaders, drafts int
	for killed < kills {
		// The leader comes first, so that the export is reading from the node that is killed.
		leader := c.mustLead(t)
		targets := []string{leader.URL()}
		for _, n := range c.others(leader) {
			targets = append(targets, n.URL())
		}
		run := exportCommand(t, targets, l.dir, "--format", format, "--file-size", fileSize)
		ended := startWatched(t, run)
		perFile := l.awaitFile(t, ended)
		if killed%10 == 1 {
			require.NoError(t, leader.Kill())
			leaders++
			l.move(t)
			l.awaitFile(t, ended)
		}
		// The moment is anywhere in the work on the next file or two.
		sleep(t.Context(), between(random, 0, min(perFile, 100*time.Millisecond)+time.Millisecond))
		_ = run.Process.Kill() // it may have ended
		<-ended
		if run.ProcessState.Success() { // on a busy machine, the export can outrun the test
			publishUsage(t, c, events, events+events/4)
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
	said, err := exportCommand(t, c.Targets(), l.dir, "--format", format, "--file-size", fileSize).CombinedOutput()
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

// exportedFiles returns the paths of an export's finished files.
func exportedFiles(tb testing.TB, dir string) (paths []string) {
	tb.Helper()
	for _, pattern := range []string{"*.jsonl.gz", "*/*.parquet"} {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		require.NoError(tb, err)
		paths = append(paths, found...)
	}
	return paths
}

// lake is an export's directory, and the place where its finished files are moved to.
type lake struct{ dir, bucket string }

// move moves the finished files away, and returns their number. No name may appear twice.
func (l *lake) move(t *testing.T) int {
	t.Helper()
	paths := exportedFiles(t, l.dir)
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
	ctx, cancel := context.WithTimeout(t.Context(), patience)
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
