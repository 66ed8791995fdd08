package acceptance

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/parquetfile"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// earlierExport returns a copy of an export in testdata. Each has two files, with the positions 1 to 3 and 4 to 7:
//
//	0.6.0   JSON lines from that version
//	0.7.0   Parquet from that version; only the second file has the column user
//	script  the same, after the DuckDB script in that version's manual has erased position 7
func earlierExport(t *testing.T, name string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "lake")
	require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "exports", name))))
	return dir
}

// positionsIn returns the positions of the events in JSON lines, as in "1 2 5".
func positionsIn(lines string) string {
	var ids []string
	for _, found := range regexp.MustCompile(`(?m)^{"id":(\d+)`).FindAllStringSubmatch(lines, -1) {
		ids = append(ids, found[1])
	}
	return strings.Join(ids, " ")
}

// filesIn returns the content of each file below a directory.
func filesIn(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := make(map[string]string)
	require.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		files[name] = string(content)
		return err
	}))
	return files
}

// parquetColumns returns the name, type and repetition of each column of each file.
func parquetColumns(t *testing.T, dir string) (files [][]string) {
	t.Helper()
	for _, path := range parquetFiles(t, dir) {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		f, err := parquet.OpenFile(bytes.NewReader(content), int64(len(content)))
		require.NoError(t, err)
		var columns []string
		for _, field := range f.Schema().Fields() {
			columns = append(columns, fmt.Sprint(field.Name(), " ", field.Type().Kind(), " ", field.Type(), " required=", field.Required()))
		}
		files = append(files, columns)
	}
	return files
}

// The script that this command replaces got each of these wrong, and found nothing in JSON lines.
func TestExportEraseInTheFilesOfEarlierVersions(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"0.6.0", "0.7.0", "script"} {
		for condition, left := range map[string]string{
			"user=ann":      "2 3 5 6 7", // even in the file without that column
			"customer=8812": "2 3 5 6 7", // but not "08812"
			"account.id=1":  "1 2 4 5 7", // 1.0 too
			"user=cyd":      "1 2 3 4 6 7",
		} {
			dir := earlierExport(t, version)
			columns := parquetColumns(t, dir)
			good(t, "", "export", "erase", dir, "--where", condition, "--yes")
			if version == "script" {
				left = strings.TrimSuffix(left, " 7")
			}
			require.Equal(t, left, positionsIn(exportedText(t, dir)), "%s in %s", condition, version)
			require.Equal(t, columns, parquetColumns(t, dir), "%s in %s", condition, version)
		}
	}
}

func TestExportEraseOnlyRewritesFilesWithAMatch(t *testing.T) {
	t.Parallel()
	dir := earlierExport(t, "0.7.0")
	before := filesIn(t, dir)
	const report = `{"dry_run":%t,"erased":1,"searched_events":7,"searched_files":2,
		"files":[{"name":"processed_date=2026-12-30/00000000000000000004.parquet","erased":1,"left":3}]}`
	require.JSONEq(t, fmt.Sprintf(report, true), good(t, "", "export", "erase", dir, "--search=cyd", "--dry-run", "--json"))
	require.Regexp(t, `\n +5 +usage +e5 .*cyd.*\nwould erase 1 event from 1 file\n$`, good(t, "", "export", "erase", dir, "5", "--dry-run"))
	require.Contains(t, do(t, "y\n", "export", "erase", dir, "5").err, "add --yes")
	require.Equal(t, before, filesIn(t, dir))

	require.JSONEq(t, fmt.Sprintf(report, false), good(t, "", "export", "erase", dir, "--search=cyd", "--yes", "--json"))
	after := filesIn(t, dir)
	require.Len(t, after, 2)
	const first = "processed_date=2026-12-30/00000000000000000001.parquet"
	require.Equal(t, before[first], after[first], "today's version would write other bytes")
	require.Equal(t, "erased 0 events\n", good(t, "", "export", "erase", dir, "--search=cyd"))
	require.Equal(t, after, filesIn(t, dir))
}

func TestExportEraseRejectsWhatEraseRejects(t *testing.T) {
	t.Parallel()
	dir := earlierExport(t, "0.7.0")
	before := filesIn(t, dir)
	for flags, says := range map[string]string{
		"":                     "give the positions",
		"0":                    "not the position",
		"--after=0":            "give the positions",
		"--topic=":             "must not be empty",
		"--where=user=":        "must not be empty",
		"--where=user!='ann'":  "nothing was erased",
		"--where=usr!=ann":     `no event has the field "usr"`,
		"--where=user!=Ann":    `events have "ann"`,
		"--topic=usgae":        `did you mean "usage"`,
		"1 --topic=usage":      "not both",
		"1 --dir=":             "must not be empty",
		"--expired":            "--expired only applies to a cluster",
		"--refused":            "--refused only applies to a cluster",
		"--where=a=b --meters": "--meters only applies to a cluster",
		"1 --reason ticket":    "--reason only applies to a cluster",
		"1 --log=a":            "--log only applies to a cluster",
		"--after=last":         "--after last only applies to a cluster",
	} {
		f := do(t, "", append([]string{"export", "erase", dir, "--yes"}, strings.Fields(flags)...)...)
		require.Equal(t, cli.ExitUsage, f.status, flags)
		require.Contains(t, f.err, says, flags)
	}
	for place, says := range map[string]string{
		"": "name the directory", filepath.Dir(dir): "there are no exported files", dir + "/typo": "no such directory",
	} {
		f := do(t, "", "export", "erase", place, "1", "--yes")
		require.NotEqual(t, cli.ExitGood, f.status, place)
		require.Contains(t, f.err, says, place)
	}
	require.Equal(t, before, filesIn(t, dir))
}

// Before there were such commands, these words could only be the values of flags.
func TestAnExportMayStillUseTheNamesOfItsCommands(t *testing.T) {
	t.Parallel()
	node, _ := startNode(t)
	good(t, "", "publish", "--targets", node, "--topic", "erase", "{}")
	export := exec.CommandContext(t.Context(), programPath(t), "export", "--dir", "erase", "-t", "erase", "--report", "repair", "--targets", node)
	export.Dir = t.TempDir()
	out, err := export.CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Equal(t, "1", positionsIn(exportedText(t, filepath.Join(export.Dir, "erase"))))
	require.Equal(t, cli.ExitUsage, do(t, "", "export", "erase", "--dir", export.Dir, "--topic", "erase").status)
}

func programPath(t *testing.T) string {
	t.Helper()
	program, err := os.Executable()
	require.NoError(t, err)
	return program
}

// randomUsage makes events and selections from a few values, which are easy to confuse.
type randomUsage struct {
	*rand.Rand
	published int
}

func (r *randomUsage) pick(texts ...string) string { return texts[r.IntN(len(texts))] }

func (r *randomUsage) value() string {
	return r.pick(`8812`, `"8812"`, `"08812"`, `8812.0`, `8.812e3`, `-1`, `"ann"`, `"Ann"`, `"M\u00fcller"`, `"Müller"`, `"a<b"`, `null`, `true`)
}

func (r *randomUsage) time() string {
	return time.Date(2026, 1, 1, 0, 0, r.IntN(3), 1000*r.IntN(2), time.UTC).Format(time.RFC3339Nano)
}

func (r *randomUsage) events(count int) string {
	var lines strings.Builder
	for range count {
		r.published++
		at, _ := time.Parse(time.RFC3339, r.time())
		fmt.Fprintf(&lines, `{"topic":%q,"event_id":"e%d","timestamp":%q,"source":%q,"payload":{%q: %s,"user":{"id":%s},"tags":[%s,%s]}}`+"\n",
			r.pick("usage", "order.paid", "order.sent"), r.published, at.Add(time.Duration(r.IntN(2)*999)).Format(time.RFC3339Nano),
			r.pick("api", "web"), r.pick("customer", "customer", "user.id", "note"), r.value(), r.value(), r.value(), r.value())
	}
	return lines.String()
}

func (r *randomUsage) selection() (args []string) {
	position := func() string { return fmt.Sprint(max(1, r.published-r.IntN(30))) }
	if r.IntN(8) == 0 {
		return []string{position(), fmt.Sprint(r.published-2, "-", r.published)}
	}
	for range 1 + r.IntN(3) {
		field := r.pick("customer", "user.id", "tags[]", "/payload/user/id", "payload.customer")
		condition := "--where=" + field + r.pick("=", "=", "!=", ">", "<=", "~") + r.pick("8812", `"8812"`, "08812", "ann", "ANN", "Müller", "true")
		args = append(args, r.pick(condition, condition, condition, condition, "--where="+r.pick("", "!")+field,
			"--search="+r.pick("MÜLLER", "881", "a<b"), "--topic="+r.pick("usage", "order.*", "usage,order.sent"), "--topics=order.p*",
			"--source=web", "--event-id=e"+position(), "--after="+position(), "--before="+position(),
			"--since="+r.time(), "--until="+r.time()))
	}
	return args
}

func TestExportEraseRemovesWhatEraseRemoves(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	testenv.Slow(t)
	node, _ := startNode(t)
	target, dirs := "--targets="+node, map[string]string{"jsonl": t.TempDir(), "parquet": t.TempDir()}
	random := &randomUsage{Rand: rand.New(rand.NewPCG(1, 1))}
	var erasing, rejected int
	for round := range 60 {
		if round%3 == 0 {
			// Only the cluster remembers a topic whose events were all erased, so each topic gets new events.
			good(t, random.events(30), "publish", target, "--timeout=1m")
			good(t, "", "export", "--dir", dirs["jsonl"], target, "--timeout=1m")
			good(t, "", "export", "--dir", dirs["parquet"], "--format=parquet", "--column=customer", target, "--timeout=1m")
		}
		selection := append(random.selection(), "--yes", "--json")
		inLines := do(t, "", append([]string{"export", "erase", dirs["jsonl"]}, selection...)...)
		inParquet := do(t, "", append([]string{"export", "erase", dirs["parquet"]}, selection...)...)
		require.Equal(t, inLines.status, inParquet.status, "%q\n%s\n%s", selection, inLines.err, inParquet.err)
		erase := append([]string{"erase", target, "--timeout=1m"}, selection...)
		if inLines.status == cli.ExitUsage {
			// A node that is short of time leaves out warnings, so this may take several attempts.
			testenv.Eventually(t, func() bool {
				f := do(t, "", append(erase, "--dry-run")...)
				return f.status == cli.ExitUsage || strings.Contains(f.err, "the command rejects")
			}, time.Minute, pollInterval, selection, inLines.err)
			rejected++
			continue
		}
		var inCluster struct{ Erased int }
		require.NoError(t, json.Unmarshal([]byte(good(t, "", erase...)), &inCluster))
		erasing += min(inCluster.Erased, 1)
		left := good(t, "", "events", "--json", target, "--timeout=1m")
		require.Equal(t, left, exportedText(t, dirs["jsonl"]), "%q", selection)
		require.ElementsMatch(t, strings.Fields(positionsIn(left)), strings.Fields(positionsIn(exportedText(t, dirs["parquet"]))), "%q", selection)
	}
	t.Logf("%d selections have erased events, and %d were rejected", erasing, rejected)
	require.Greater(t, erasing, 30)
	require.Positive(t, rejected)
}

func TestTheChangelogRepairsParquetFiles(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile(repository + "/CHANGELOG.md")
	require.NoError(t, err)
	recipe := strings.Fields(captured(t, `(?m)^oncelog (export repair \S+)$`, string(guide))[0])
	columns := parquetColumns(t, earlierExport(t, "0.7.0"))
	for _, version := range []string{"0.7.0", "script"} {
		dir := earlierExport(t, version)
		repair := replaceWord(t, slices.Clone(recipe), "lake/usage", dir)
		before, rows := filesIn(t, dir), parquetRows(t, dir)
		require.Contains(t, good(t, "", append(repair, "--dry-run")...), "would repair 2 files")
		require.Equal(t, before, filesIn(t, dir))

		require.Contains(t, good(t, "", repair...), "repaired 2 files")
		require.Equal(t, rows, parquetRows(t, dir), version)
		require.Equal(t, columns, parquetColumns(t, dir), version)
		for name, content := range filesIn(t, dir) {
			isFlawed, err := parquetfile.NeedsRepair(strings.NewReader(content))
			require.NoError(t, err)
			require.False(t, isFlawed, name)
		}
		require.Equal(t, "repaired 0 files\n", good(t, "", repair...))
	}
}

// parquetRows returns the values of all columns.
func parquetRows(t *testing.T, dir string) (rows []string) {
	t.Helper()
	for _, path := range parquetFiles(t, dir) {
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		reader := parquet.NewReader(bytes.NewReader(content))
		for range reader.NumRows() {
			row := make([]parquet.Row, 1)
			n, _ := reader.ReadRows(row)
			require.Equal(t, 1, n)
			rows = append(rows, fmt.Sprintf("%q", row[0]))
		}
	}
	return rows
}
