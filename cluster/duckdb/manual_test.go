package duckdb

import (
	"bytes"
	"fmt"
	"log"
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

// Under the name duckdb, the test's program stands in for DuckDB's shell in the manual's script.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "duckdb" {
		m.Run()
		return
	}
	if err := shell(os.Args[len(os.Args)-1]); err != nil {
		log.Fatal(err)
	}
}

func shell(sql string) error {
	if !strings.HasPrefix(sql, "SELECT") {
		return execute(sql)
	}
	text, err := csvOf("", sql)
	if err != nil {
		return err
	}
	_, rows, _ := bytes.Cut(text, []byte("\n"))
	_, err = os.Stdout.Write(rows)
	return err
}

// fromManual returns the first group of a pattern in the manual.
func fromManual(t testing.TB, pattern string) string {
	t.Helper()
	manual, err := os.ReadFile("../../docs/export.md")
	check(t, err)
	return strings.ReplaceAll(string(regexp.MustCompile(pattern).FindSubmatch(manual)[1]), "s3:bucket", "./bucket")
}

func TestTheManualErasesACustomerFromTheFiles(t *testing.T) {
	if _, err := exec.LookPath("rclone"); err != nil && os.Getenv("CI") == "" {
		t.Skip("no rclone here, which this test needs: apt-get install rclone")
	}
	export := strings.Fields(fromManual(t, `(?m)^oncelog (export .*parquet.*)`) + " --column n:integer --column b:boolean")
	zone, total, _ := strings.Cut(fromManual(t, `(?m)^duckdb -c "(.*)"`), ";")
	script := fromManual(t, "(?s)```sh\n(set -e.*?)```")
	oncelog := startNode(t, build(t))
	program, err := os.Executable()
	check(t, err)
	dir := t.TempDir()
	t.Chdir(dir)
	check(t, os.Symlink(program, "duckdb"))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))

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
	publish(`"acme"`) // this file will be empty
	oncelog(nil, export...)
	publish(`"acme"`, `null`, `"other"`, `"acme"`)
	oncelog(nil, export...)
	oncelog(nil, "erase", "--where", "customer=acme", "--yes")
	erase := exec.CommandContext(t.Context(), "sh", "-c", script)
	erase.Stdout, erase.Stderr = t.Output(), t.Output()
	check(t, erase.Run())

	// The export resumes after a file that DuckDB has written, and that has lost its last row.
	check(t, os.RemoveAll("lake"))
	publish(`"other"`)
	oncelog(nil, append(export, "--resume")...)
	got, err := csvOf(zone+";", strings.ReplaceAll(total, "lake/", "bucket/")+" ORDER BY 1")
	check(t, err)
	if want := "customer,sum(usd)\nother,0.200000000000000002\n,0.100000000000000001\n"; string(got) != want {
		t.Errorf("the totals are %q instead of %q", got, want)
	}
}

// A million events are added up by customer in three ways, in turns. Each time includes starting DuckDB or
// the command.
func BenchmarkTotalByCustomer(b *testing.B) {
	view := fromManual(b, "(?s)```sql\n(.*?)```")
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
