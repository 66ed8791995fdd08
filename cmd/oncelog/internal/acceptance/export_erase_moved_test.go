package acceptance

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/clitest"
	"github.com/oncelog/oncelog/node/testenv"
)

// These are the files with the positions 4 to 7 in an [earlierExport].
const (
	secondLines   = "00000000000000000004.jsonl.gz"
	secondParquet = "processed_date=2026-12-30/00000000000000000004.parquet"
)

func putFiles(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, content := range files {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}
}

// requireErasure runs "export erase", which must fail exactly if it skips something.
func requireErasure(t *testing.T, place, selection string, erased int, skipped ...string) {
	t.Helper()
	f := do(t, "", "export", "erase", place, selection, "--yes", "--json")
	var report struct {
		Erased  int
		Skipped []struct{ Name string }
	}
	require.NoError(t, json.Unmarshal([]byte(f.out), &report), f.err)
	require.Equal(t, erased, report.Erased, f.err)
	var names []string
	for _, s := range report.Skipped {
		names = append(names, s.Name)
		require.Contains(t, f.err, s.Name)
	}
	require.ElementsMatch(t, skipped, names)
	require.Equal(t, min(len(skipped), 1), f.status, f.err)
}

func TestExportEraseReachesMovedFiles(t *testing.T) {
	t.Parallel()
	for version, name := range map[string]string{"0.6.0": secondLines, "0.7.0": secondParquet} {
		dir := earlierExport(t, version)
		putFiles(t, dir, map[string]string{
			"old/2026/" + name: filesIn(t, dir)[name],
			"notes.txt":        "cyd", "old/users.jsonl": `{"id":5,"user":"cyd"}` + "\n", "upload.parquet": "PAR1", name + ".md5": "0",
		})
		requireErasure(t, dir, "--where=user=cyd", 2)
		requireErasure(t, dir, "1", 1)
		// These positions may be another log's.
		requireErasure(t, dir, "4", 1, "old/2026/"+name)
		requireErasure(t, dir, "--after=6", 1, "old/2026/"+name)
		require.Equal(t, "4 6 7", positionsIn(exportedText(t, dir+"/old/2026")))
	}
}

func TestExportEraseNamesWhatItCannotErase(t *testing.T) {
	t.Parallel()
	dir := earlierExport(t, "0.6.0")
	lines := filesIn(t, dir)[secondLines]
	others := map[string]string{
		"december": lines, "old/unpacked.jsonl": exportedText(t, dir), secondLines + ".zst": "packed",
		"copy.parquet": filesIn(t, earlierExport(t, "0.7.0"))[secondParquet], "cut/" + secondLines: lines[:len(lines)-4],
		"other/.oncelog-export.state": "{}", "other/" + secondLines: lines,
	}
	putFiles(t, dir, others)
	require.Contains(t, do(t, "", "export", "erase", dir, "--search=cyd", "--dry-run").err, "december")
	always := []string{"december", "old/unpacked.jsonl", secondLines + ".zst", "copy.parquet", "cut/" + secondLines}
	requireErasure(t, dir, "--search=cyd", 1, append(always, "other/")...)
	require.Subset(t, filesIn(t, dir), others)

	requireErasure(t, dir+"/other", "--search=cyd", 1)
	requireErasure(t, dir, "--search=cyd", 0, always...)
}

// An earlier erasure was killed while the moved file had its hidden name.
func TestExportEraseReachesMovedFilesInARemote(t *testing.T) {
	t.Parallel()
	testenv.Slow(t)
	clitest.RequireRclone(t)
	dir := earlierExport(t, "0.6.0")
	lines := filesIn(t, dir)[secondLines]
	require.NoError(t, os.Remove(filepath.Join(dir, secondLines)))
	putFiles(t, dir, map[string]string{"#old one/." + secondLines + ".new": lines, "a/b/copy.gz": lines, "a/users.json": "{}"})
	requireErasure(t, remotes["sftp"](t, dir), "--search=cyd", 1, "a/b/copy.gz")
	require.Equal(t, "4 6 7", positionsIn(exportedText(t, dir+"/#old one")))
}
