package acceptance

import (
	"archive/zip"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// earlierFiles is a copy of the files that an earlier release has written. See testdata/earlier/README.md.
type earlierFiles struct {
	t   *testing.T
	dir string
}

func unpackEarlierFiles(t *testing.T, name string) earlierFiles {
	t.Helper()
	archive, err := zip.OpenReader(filepath.Join("testdata", "earlier", name+".zip"))
	require.NoError(t, err)
	defer func() { require.NoError(t, archive.Close()) }()
	dir := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.CopyFS(dir, archive))
	return earlierFiles{t, dir}
}

func (f earlierFiles) path(name string) string { return filepath.Join(f.dir, name) }

func (f earlierFiles) read(name string) string {
	f.t.Helper()
	text, err := os.ReadFile(f.path(name))
	require.NoError(f.t, err)
	return string(text)
}

// serve starts a node, which must have exactly the events that the earlier release had.
func (f earlierFiles) serve(dir string, flags ...string) *orderNode {
	f.t.Helper()
	n := startOrderNode(f.t, dir, flags...)
	require.Equal(f.t, f.read("events.jsonl"), n.events())
	return n
}

// orderNode is a single node whose events are numbered orders, as in all files of earlier releases.
type orderNode struct{ backedUp }

func startOrderNode(t *testing.T, dir string, flags ...string) *orderNode {
	t.Helper()
	n := startCommand(t, append(serveArgs(dir), flags...)...)
	return &orderNode{backedUp{backgroundCommand: n, t: t, url: n.err.Find(t, `n1 serves (http://[0-9.:]+);`)}}
}

func (n *orderNode) events() string { return n.run("events --output json") }

// publishOrders publishes the orders from 1 to last. The log must already have those up to known.
func (n *orderNode) publishOrders(known, last int) {
	n.t.Helper()
	var orders, want strings.Builder
	for id := 1; id <= last; id++ {
		fmt.Fprintf(&orders, `{"topic":"order","event_id":"%d","timestamp":"2026-12-01T00:00:00Z","source":"shop",`+
			`"payload":{"customer":"c%d","cents":%[1]d}}`+"\n", id, id%3)
		receipt := `{"status":"stored","topic":"order","event_id":"%d","id":%[1]d}`
		if id <= known {
			receipt = `{"status":"duplicate","topic":"order","event_id":"%d","id":%[1]d,"conflict":false}`
		}
		fmt.Fprintf(&want, receipt+"\n", id)
	}
	require.Equal(n.t, want.String(), good(n.t, orders.String(), "publish", "--output=json", "--timeout=1m", "--targets", n.url))
}

// restoredDir restores a backup, and returns the new data directory.
func restoredDir(t *testing.T, args ...string) string {
	t.Helper()
	dir := t.TempDir()
	good(t, "", append([]string{"backup", "restore", "--data-dir", dir}, args...)...)
	return dir
}

// withoutProcessedAt removes the field that a replay changes, and that Parquet rounds, from JSON lines.
func withoutProcessedAt(lines string) string {
	return regexp.MustCompile(`,"processed_at":"[^"]*"`).ReplaceAllString(lines, "")
}

func TestTheFirstReleasesBackupRestores(t *testing.T) {
	t.Parallel()
	f := unpackEarlierFiles(t, "save-0.1.0")
	require.Contains(t, good(t, "", "backup", "inspect", f.path("events.backup")), "9, not counting 2 duplicates")
	f.serve(restoredDir(t, f.path("events.backup"))).publishOrders(9, 12)
}

func TestAnEarlierExportOfJSONLinesContinues(t *testing.T) {
	t.Parallel()
	f := unpackEarlierFiles(t, "export-0.6.0")
	n := f.continueExport("--topic order")
	require.Equal(t, n.events(), exportedText(t, f.path("lake")))
}

func TestAnEarlierParquetExportContinues(t *testing.T) {
	t.Parallel()
	f := unpackEarlierFiles(t, "export-0.7.0")
	n := f.continueExport("--topic order --format parquet --column customer --column cents:integer")
	require.Equal(t, withoutProcessedAt(n.events()), withoutProcessedAt(parquetText(t, f.path("lake"))))
}

// continueExport adds three orders to a log with nine, and runs an export that has the first six.
func (f earlierFiles) continueExport(flags string) *orderNode {
	f.t.Helper()
	earlier := filesIn(f.t, f.path("lake"))
	require.Contains(f.t, earlier, ".oncelog-export.state")
	delete(earlier, ".oncelog-export.state")
	n := f.serve(f.path("n1"))
	n.publishOrders(9, 12)
	require.Contains(f.t, n.run("export --dir "+f.path("lake")+" "+flags), "Exported 6 events")
	require.Subset(f.t, filesIn(f.t, f.path("lake")), earlier, "the earlier files stay as they are")
	return n
}

func TestAnEarlierNightlyRotationContinues(t *testing.T) {
	t.Parallel()
	f := unpackEarlierFiles(t, "nightly-0.13.0")
	dir, listed := f.path("backups"), strings.Fields(f.read("backups/.nightly"))
	require.Equal(t, []uint64{3, 3, 6, 9}, eventsOfBackups(t, dir))
	f.serve(restoredDir(t, filepath.Join(dir, listed[2]))).end()

	n := f.serve(f.path("n1"))
	n.publishOrders(9, 12)
	n.run("backup nightly --keep 3 --dir " + dir)
	require.ElementsMatch(t, []uint64{3, 6, 9, 12}, eventsOfBackups(t, dir))
	require.FileExists(t, filepath.Join(dir, "2026-01-01T000000Z.backup"), "it's the oldest file, but the list doesn't have it")
	require.NoFileExists(t, filepath.Join(dir, listed[0]))
}

func TestAnEarlierContinuousBackupRestores(t *testing.T) {
	t.Parallel()
	clitest.RequireRclone(t)
	f := unpackEarlierFiles(t, "continuous-0.13.0")
	n := startOrderNode(t, restoredDir(t, "--from", f.path("place")))
	require.Equal(t, "1 2 3", positionsIn(n.events()))
	require.Contains(t, n.run("backup replay --from "+f.path("place")), "Published 6 events after position 3.")
	require.Equal(t, withoutProcessedAt(f.read("events.jsonl")), withoutProcessedAt(n.events()))
	n.publishOrders(9, 12)
	require.Regexp(t, `c0 +4 +30\nc1 +4 +22\nc2 +4 +26\n`, n.run("meter show spent"))
}

// The place has two folders. The newer one ends at position 3, and belongs to a restore that was called off.
func TestAnEarlierRestoreStaysCalledOff(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for name, dataDir := range map[string]func(earlierFiles) string{
		"the old node continues": func(f earlierFiles) string { return f.path("n1") },
		"the old node is lost":   func(f earlierFiles) string { return restoredDir(f.t, "--from", f.path("place")) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := unpackEarlierFiles(t, "called-off-0.13.0")
			require.Regexp(t, `(?s)\(current\).*\(replaced\)`, good(t, "", "backup", "inspect", f.path("place")))
			n := f.serve(dataDir(f), "--backup-to", f.path("place"), "--backup-every", "50ms")
			n.publishOrders(9, 12)
			n.awaitCopied("12")
			want := n.events()
			require.Equal(t, cli.ExitGood, n.end())
			require.Equal(t, want, startOrderNode(t, restoredDir(t, "--from", f.path("place"))).events())
		})
	}
}
