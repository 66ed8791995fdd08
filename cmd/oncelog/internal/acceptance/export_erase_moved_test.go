package acceptance

import (
	"encoding/json"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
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

// requireErasure runs "export erase", which must fail exactly if it skips something. It returns the suggested commands.
func requireErasure(t *testing.T, place, selection string, erased int, skipped ...string) (commands []string) {
	t.Helper()
	f := do(t, "", "export", "erase", place, selection, "--yes", "--json")
	var report struct {
		Erased  int
		Skipped []struct{ Name, Command string }
	}
	require.NoError(t, json.Unmarshal([]byte(f.out), &report), f.err)
	require.Equal(t, erased, report.Erased, f.err)
	var names []string
	for _, s := range report.Skipped {
		names = append(names, s.Name)
		commands = append(commands, s.Command)
		require.Contains(t, f.err, s.Name)
		require.Contains(t, f.err, s.Command)
	}
	require.ElementsMatch(t, skipped, names)
	require.Equal(t, min(len(skipped), 1), f.status, f.err)
	return commands
}

// An export that moves its files to a subfolder leaves no state there, so nothing tells its files from moved ones.
func TestExportEraseLeavesSubfoldersAlone(t *testing.T) {
	t.Parallel()
	for version, name := range map[string]string{"0.6.0": secondLines, "0.7.0": secondParquet} {
		dir := earlierExport(t, version)
		content := filesIn(t, dir)[name]
		others := map[string]string{
			"old/2026/" + name: content, "flat/" + path.Base(name): content,
			"notes.txt": "cyd", "old/users.jsonl": `{"id":5,"user":"cyd"}` + "\n", "upload.parquet": "PAR1", name + ".md5": "0",
		}
		putFiles(t, dir, others)
		requireErasure(t, dir, "1", 1)
		requireErasure(t, dir, "4", 1, "old/2026/", "flat/")
		requireErasure(t, dir, "--after=6", 1, "old/2026/", "flat/")
		commands := requireErasure(t, dir, "--where=user=cyd", 1, "old/2026/", "flat/")
		require.Subset(t, filesIn(t, dir), others)

		for _, folder := range []string{"/flat", "/old/2026"} {
			require.Contains(t, commands, "oncelog export erase "+dir+folder+"/ --where user=cyd")
			requireErasure(t, dir+folder+"/", "--where=user=cyd", 1)
		}
		require.Equal(t, "4 6 7", positionsIn(exportedText(t, dir+"/old/2026")))
		requireErasure(t, dir, "--where=user=cyd", 0)
	}
}

// The other export, or an erasure of its files, may be running.
func TestExportEraseLeavesTheTemporaryFilesOfSubfoldersAlone(t *testing.T) {
	t.Parallel()
	dir := earlierExport(t, "0.6.0")
	lines, table := filesIn(t, dir)[secondLines], filesIn(t, earlierExport(t, "0.7.0"))[secondParquet]
	const draft = ".00000000000000000004.draft"
	others := map[string]string{
		"a/" + secondLines: lines, "a/." + secondLines + ".new": lines[:20], "b/." + secondLines + ".new": lines,
		"c/" + draft: lines, "d/" + draft: table, "e/" + draft: "",
	}
	putFiles(t, dir, others)
	requireErasure(t, dir, "1", 1)
	requireErasure(t, dir, "--where=user=cyd", 1, "a/", "b/", "c/", "d/")
	require.Subset(t, filesIn(t, dir), others)
}

// An earlier erasure was killed while the file, which has left its day's folder, had its hidden name.
func TestExportEraseReachesAFileOutsideItsDay(t *testing.T) {
	t.Parallel()
	dir, name := earlierExport(t, "0.7.0"), path.Base(secondParquet)
	require.NoError(t, os.Rename(filepath.Join(dir, secondParquet), filepath.Join(dir, "."+name+".new")))
	requireErasure(t, dir, "4", 0, name) // Its positions may be another log's.
	requireErasure(t, dir, "--where=user=cyd", 1)
	require.FileExists(t, filepath.Join(dir, name))
}

func TestExportEraseRepeatsTheSelectionForASubfolder(t *testing.T) {
	t.Parallel()
	place, dir := earlierExport(t, "0.6.0"), earlierExport(t, "0.6.0")
	putFiles(t, dir, map[string]string{"my invoices/" + secondLines: filesIn(t, dir)[secondLines]})
	start := "oncelog export erase '" + dir + "/my invoices/' "
	for selection, want := range map[string]string{
		"4-5 7": "4-5 7",
		"-t * -t a,b --where user!=\"a,b\" --where user=cyd --after 3": "--after 3 --topic '*,a,b' --where 'user!=\"a,b\"' --where user=cyd",
	} {
		f := do(t, "", append([]string{"export", "erase", place, "--dir", dir, "--dry-run"}, strings.Fields(selection)...)...)
		require.Contains(t, f.err, start+want+"\n")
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
