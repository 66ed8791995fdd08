package duckdb

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// fromManual returns the first group of a pattern in a page of the manual.
func fromManual(t testing.TB, page, pattern string) string {
	t.Helper()
	manual, err := os.ReadFile("../../../../docs/" + page)
	check(t, err)
	return strings.ReplaceAll(string(regexp.MustCompile(pattern).FindSubmatch(manual)[1]), "s3:bucket", "./bucket")
}

// exampleView returns the manual's view on an export of JSON lines.
func exampleView(t testing.TB) string {
	t.Helper()
	view, err := os.ReadFile("../../../../docs/examples/usage.sql")
	check(t, err)
	return string(view)
}

func TestTheManualErasesACustomerFromTheFiles(t *testing.T) {
	if _, err := exec.LookPath("rclone"); err != nil && os.Getenv("CI") == "" {
		t.Skip("no rclone here, which this test needs: apt-get install rclone")
	}
	export := strings.Fields(fromManual(t, "export.md", `(?m)^oncelog (export .*parquet.*)`) + " --column n:integer --column b:boolean")
	zone, total, _ := strings.Cut(fromManual(t, "export.md", `(?m)^duckdb -c "(.*)"`), ";")
	erase := strings.Fields(fromManual(t, "erasing.md", `(?m)^oncelog (export erase .*)`) + " --yes")
	view := exampleView(t)
	earlier, err := filepath.Abs("../../../../cmd/oncelog/internal/acceptance/testdata/exports")
	check(t, err)
	program := build(t)
	oncelog := startNode(t, program)
	t.Chdir(t.TempDir())
	offline := func(args ...string) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
		check(t, cmd.Run())
	}

	var id int
	publish := func(customers ...string) {
		var lines bytes.Buffer
		for _, customer := range customers {
			id++
			fmt.Fprintf(&lines, `{"topic":"usage","event_id":"%d","timestamp":"2026-12-31T23:59:59.999999999Z","source":"api",`+
				`"payload":{"customer":%s,"cost":{"usd":0.100000000000000001},"n":1,"b":true}}`+"\n", id, customer)
		}
		oncelog(&lines, "publish")
	}
	for _, customers := range [][]string{{`"acme"`}, {`"acme"`, `null`, `"other"`, `"acme"`}} { // the first file will be empty
		publish(customers...)
		oncelog(nil, export...)
		oncelog(nil, "export", "--dir=lines")
	}
	oncelog(nil, "erase", "--where", "customer=acme", "--yes")
	offline(erase...)
	offline("export", "erase", "lines", "--where=customer=acme", "--yes")
	requireEnginesAgree(t, "bucket/usage", 2)
	inLines := query(t, strings.ReplaceAll(view, "lake/usage", "lines"), "SELECT 'all', count(*), sum(id) FROM usage")
	if inLines[0] != "all 2 7" {
		t.Errorf("JSON lines have %q instead of the positions 3 and 4", inLines)
	}

	// The export resumes after a file that has lost its last row.
	check(t, os.RemoveAll("lake"))
	publish(`"other"`)
	oncelog(nil, append(export, "--resume")...)
	got, err := csvOf(zone+";", strings.ReplaceAll(total, "lake/", "bucket/")+" ORDER BY 1")
	check(t, err)
	if want := "customer,sum(usd)\nother,0.200000000000000002\n,0.100000000000000001\n"; string(got) != want {
		t.Errorf("the totals are %q instead of %q", got, want)
	}

	// One of these files is DuckDB's own.
	check(t, os.CopyFS("earlier", os.DirFS(earlier+"/script")))
	offline("export", "erase", "earlier", "5", "--yes")
	requireEnginesAgree(t, "earlier", 5)
	offline("export", "repair", "earlier")
	requireEnginesAgree(t, "earlier", 5)
}

// requireEnginesAgree requires that DuckDB and Arrow read the same rows in a directory.
func requireEnginesAgree(t *testing.T, dir string, rows int) {
	t.Helper()
	inDuckDB, inArrow := readWithDuckDB(t, dir), readWithArrow(t, dir)
	if len(inDuckDB) != rows || len(inArrow) != rows {
		t.Fatalf("%s should have %d rows, but DuckDB has %d, and Arrow %d", dir, rows, len(inDuckDB), len(inArrow))
	}
	for i, row := range inArrow {
		if !slices.Equal(row, inDuckDB[i][:len(row)]) { // only DuckDB adds the columns of later files
			t.Errorf("DuckDB: %q\nArrow:  %q", inDuckDB[i], row)
		}
	}
}

// A million events are added up by customer in three ways, in turns. Each time includes starting DuckDB or
// the command.
func BenchmarkTotalByCustomer(b *testing.B) {
	view := exampleView(b)
	oncelog := startNode(b, build(b))
	b.Chdir(b.TempDir())
	r := rand.New(rand.NewPCG(1, 1))
	var lines bytes.Buffer
	for i := range 1_000_000 {
		fmt.Fprintf(&lines, `{"topic":"usage","event_id":"%d","timestamp":"2026-01-01T00:00:00Z","source":"api","payload":`+
			`{"customer":"customer-%d","request":"%016x","tokens":%d,"amount":%d.%06d}}`+"\n",
			i, r.IntN(1000), r.Uint64(), r.IntN(5000), r.IntN(100), r.IntN(1e6))
	}
	oncelog(&lines, "publish")
	oncelog(nil, "export", "--dir=lake/usage")
	oncelog(nil, "export", "--dir=typed", "--format=parquet", "--column=customer", "--column=tokens:integer", "--column=amount:decimal")
	const total = "SELECT customer, count(*), sum(amount) FROM %s GROUP BY 1"
	ways := map[string]func() []string{
		"view":    func() []string { return query(b, view, fmt.Sprintf(total, "usage")) },
		"parquet": func() []string { return query(b, "", fmt.Sprintf(total, "'typed/*/*.parquet'")) },
		"aggregate": func() []string {
			return table(b, oncelog(nil, "aggregate", "--sum=amount", "--by=customer", "--output=csv"))
		},
	}
	want, times := ways["aggregate"](), make(map[string]time.Duration)
	for b.Loop() {
		for name, way := range ways {
			begun := time.Now()
			if !slices.Equal(way(), want) {
				b.Fatalf("%s has other totals", name)
			}
			times[name] += time.Since(begun)
		}
	}
	for name, took := range times {
		b.ReportMetric(float64(took.Milliseconds())/float64(b.N), name+"-ms")
	}
}
