package acceptance

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/httpapi/wire"
)

func parquetFiles(t *testing.T, dir string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "processed_date=*", "*.parquet"))
	require.NoError(t, err)
	return paths
}

// parquetText returns the events of an export's Parquet files as JSON lines.
func parquetText(t *testing.T, dir string) string {
	t.Helper()
	var text []byte
	for _, path := range parquetFiles(t, dir) {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		_, err = parquetfile.Read(bytes.NewReader(content), func(r oncelog.Record) { text = append(wire.AppendRecord(text, &r), '\n') })
		require.NoError(t, err)
	}
	return string(text)
}

func exportBothFormats(t *testing.T, test func(*testing.T, *bucketExport)) {
	for _, format := range []string{"jsonl", "parquet"} {
		t.Run(format, func(t *testing.T) {
			t.Parallel()
			e := newBucketExport(t)
			e.isParquet = format == "parquet"
			test(t, e)
		})
	}
}

func TestAParquetExportReportsInexactValuesAndNewColumns(t *testing.T) {
	t.Parallel()
	node, _ := startNode(t)
	export := []string{"export", "--targets", node, "--dir", t.TempDir(), "--format=parquet", "--column=a:decimal2", "--column=b:integer"}
	good(t, "", "publish", "--targets", node, "--topic", "a", `{"a":0.125,"b":"n/a"}`)
	f := do(t, "", export...)
	require.Equal(t, cli.ExitGood, f.status, f.err)
	require.Contains(t, f.out, "01.parquet  1 event, 1 value rounded, 1 value skipped\n")
	require.Regexp(t, `column a: rounded 1 value.*\n.*column b: wrote NULL for 1 value .* position 1;`, f.err)

	good(t, "", "publish", "--targets", node, "--topic", "a", `{"a":1,"b":1}`)
	require.Regexp(t, `^.*earlier files lack the column c;.*\n.*no event of this run has the field c;.*\n$`,
		do(t, "", append(export, "--column=c")...).err)
}

func TestTheTimerExportsParquetToServers(t *testing.T) {
	t.Parallel()
	settings, err := os.ReadFile(repository + "/cluster/deploy/debian/oncelog-export.default")
	require.NoError(t, err)
	flags := captured(t, `#FLAGS="(.*)"`, string(settings))[0]
	for _, kind := range []string{"s3", "sftp"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			e := newBucketExport(t)
			flags := replaceWord(t, append(strings.Fields(flags), e.target), "s3:bucket/usage", remotes[kind](t, e.bucket))
			onNewMachine := func() []string { return append(unitCommand(t, "oncelog-export.service", t.TempDir()), flags...) }
			e.publish(2)
			good(t, "", onNewMachine()...)
			e.publish(2)
			good(t, "", append(onNewMachine(), "--resume")...)
			e.requireEachEventOnce(0, 0)
			require.NotEmpty(t, parquetFiles(t, e.bucket))
		})
	}
}

func TestRewindingAParquetExport(t *testing.T) {
	t.Parallel()
	e := newBucketExport(t)
	e.isParquet = true
	e.publish(2)
	e.succeed()
	intact := len(parquetFiles(t, e.bucket))
	e.publish(3)
	backup := filepath.Join(t.TempDir(), "backup")
	good(t, "", "backup", "save", backup, e.target)
	good(t, "", "erase", "4", "--yes", e.target)
	e.succeed()
	e.requireEachEventOnce(4, 4)

	e.restore(backup)
	for _, path := range append(parquetFiles(t, e.bucket)[intact:], filepath.Join(e.dir, ".oncelog-export.state")) {
		require.NoError(t, os.Remove(path))
	}
	e.succeed("--resume")
	e.requireEachEventOnce(0, 0)
}

func TestOnlyTheCommandLinksParquet(t *testing.T) {
	t.Parallel()
	packages, err := exec.CommandContext(t.Context(), "go", "list", "-C", repository, "-deps",
		".", "./node", "./httpapi/client", "./cluster/clustertest").Output()
	require.NoError(t, err)
	require.Contains(t, string(packages), "pebble")
	require.NotContains(t, string(packages), "parquet")
}
