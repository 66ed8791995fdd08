package acceptance

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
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

func TestOnlyTheCommandLinksParquet(t *testing.T) {
	t.Parallel()
	packages, err := exec.CommandContext(t.Context(), "go", "list", "-C", repository, "-deps",
		".", "./node", "./httpapi/client", "./cluster/clustertest").Output()
	require.NoError(t, err)
	require.Contains(t, string(packages), "pebble")
	require.NotContains(t, string(packages), "parquet")
}
