// Package duckdb checks exports and docs/export.md with a real DuckDB, and with Apache Arrow's reader of
// Parquet. It's a separate module, so that oncelog depends on neither. DuckDB needs cgo. The tests call its
// C API, because the driver for database/sql would compile much more of Arrow.
package duckdb

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math/big"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	duckdb "github.com/duckdb/duckdb-go-bindings"
)

// amounts are amounts as publishers send them, including values that oncelog skips.
var amounts = []string{
	`5`, `-3`, `0`, `-0`, `0.1`, `19.90`, `0.30000000000000004`, `123456789012.123456789012345678`,
	`9007199254740993`, `18446744073709551617`, `1e3`, `1E+2`, `2.5e-7`, `1.234567890123e-06`,
	`"12.50"`, `"-0.07"`, `"1e2"`, `"18446744073709551617"`,
	`"n/a"`, `""`, `"007"`, `".5"`, `"5."`, `"+5"`, `" 5"`, `"5\n"`, `"1,000"`, `"1_000"`, `"0x10"`, `"$5"`, `"NaN"`,
	`"Infinity"`, `1.7976931348623157e308`, `1e400`, `null`, `true`, `[1]`, `{"amount":2}`,
}

func TestTheViewAgreesWithAggregate(t *testing.T) {
	manual, err := os.ReadFile("../../../../docs/export.md")
	check(t, err)
	view := exampleView(t)
	tinyType := string(regexp.MustCompile("use `(DECIMAL.*?)`").FindSubmatch(manual)[1])
	oncelog := startNode(t, build(t))
	t.Chdir(t.TempDir())

	// compare requires the same counts and sums from DuckDB and oncelog for a range of time.
	compare := func(view, topic, since, until string) {
		t.Helper()
		want := table(t, oncelog(nil, "aggregate", "--topic", topic, "--since", since, "--until", until,
			"--sum", "amount", "--skip-invalid", "--by", "customer", "--output", "csv"))
		got := query(t, strings.ReplaceAll(view, "lake/usage", "lake/"+topic), fmt.Sprintf(
			"SELECT customer, count(*), sum(amount) FROM usage WHERE timestamp >= '%s' AND timestamp < '%s' GROUP BY 1",
			since, until))
		if len(want) == 0 || !slices.Equal(want, got) {
			t.Errorf("%s from %s until %s:\noncelog: %q\nDuckDB:  %q", topic, since, until, want, got)
		}
	}
	publish := func(topic string, amounts []string) {
		oncelog(events(topic, amounts), "publish")
		oncelog(nil, "export", "--topic", topic, "--dir", "lake/"+topic, "--file-size", "100KiB")
	}

	publish("usage", amounts)
	compare(view, "usage", "2026-01-01", "2027-01-01")
	compare(view, "usage", "2026-03-01", "2026-03-01 12:00")
	compare(view, "usage", "2026-03-01 12:00", "2026-03-02")
	compare(view, "usage", "2026-03-01 12:00:00.000000001", "2026-03-01 12:00:00.5")
	compare(view, "usage", "2026-03-01T12:00:00Z", "2026-03-01T12:00:00.000000001Z")
	stored := query(t, view, "SELECT 'all', count(DISTINCT id), count(DISTINCT event_id) FROM usage "+
		"WHERE topic = 'usage' AND processed_at > '"+time.Now().UTC().Add(-time.Hour).Format(time.DateTime)+"'")
	if want := fmt.Sprintf("all %d %[1]d", eventsPerTopic); stored[0] != want {
		t.Errorf("the view has %q instead of %q", stored, want)
	}

	// oncelog adds these amounts, but they don't fit the view's type. The view must show that it leaves them out.
	publish("huge", []string{`3.4028235e38`, `-1e20`, `"n/a"`, `1`})
	huge := query(t, strings.ReplaceAll(view, "lake/usage", "lake/huge"),
		"SELECT 'all', count(*) FILTER (too_large), sum(amount) FROM usage")
	if want := fmt.Sprintf("all %d %d", eventsPerTopic/2, eventsPerTopic/4); huge[0] != want {
		t.Errorf("the view has %q instead of %q", huge, want)
	}

	publish("costs", []string{`1.4999999999999999e-06`, `0.00012345678901234567`, `3.0000000000000004e-09`, `12`})
	compare(regexp.MustCompile(`DECIMAL\(.*?\)`).ReplaceAllString(view, tinyType), "costs", "2026-01-01", "2027-01-01")
}

const eventsPerTopic = 2000

// events returns events around noon, whose times have from 0 to 9 decimal places. Their payloads also have
// the word amount in other places.
func events(topic string, amounts []string) io.Reader {
	r := rand.New(rand.NewPCG(1, 1))
	noon := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	units := []time.Duration{time.Nanosecond, time.Microsecond, 100 * time.Millisecond, time.Second, 7 * time.Hour}
	var lines bytes.Buffer
	for i := range eventsPerTopic {
		at := noon.Add(time.Duration(r.IntN(9)-4) * units[r.IntN(len(units))])
		// Each customer gets each amount once, so no sum has more than 20 digits before the point.
		fmt.Fprintf(&lines, `{"topic":%q,"event_id":"%d","timestamp":%q,"source":"api","payload":`+
			`{"note":"\"amount\":1.5","tax":{"amount":0.1},"customer":"c%d", "amount" : %s}}`+"\n",
			topic, i, at.Format(time.RFC3339Nano), i/len(amounts), amounts[i%len(amounts)])
	}
	return &lines
}

// query runs statements in a new database, and then returns the table of a query.
func query(t testing.TB, statements, query string) []string {
	t.Helper()
	text, err := csvOf(statements, query)
	check(t, err)
	return table(t, text)
}

// csvOf is like query, but returns CSV with a header.
func csvOf(statements, query string) ([]byte, error) {
	if err := execute(statements + "COPY (" + query + ") TO 'result.csv'"); err != nil {
		return nil, err
	}
	return os.ReadFile("result.csv")
}

// execute runs statements in a new database.
func execute(statements string) error {
	var (
		db         duckdb.Database
		connection duckdb.Connection
		result     duckdb.Result
	)
	if duckdb.Open("", &db) != duckdb.StateSuccess || duckdb.Connect(db, &connection) != duckdb.StateSuccess {
		return errors.New("DuckDB doesn't start")
	}
	defer duckdb.Close(&db)
	defer duckdb.Disconnect(&connection)
	defer duckdb.DestroyResult(&result)
	if duckdb.Query(connection, "SET autoinstall_known_extensions = false;"+statements, &result) != duckdb.StateSuccess {
		return errors.New(duckdb.ResultError(&result))
	}
	return nil
}

// table returns the sorted rows of a CSV file with a name, a count and a sum, which it writes as a fraction.
func table(t testing.TB, text []byte) (rows []string) {
	t.Helper()
	records, err := csv.NewReader(bytes.NewReader(text)).ReadAll()
	check(t, err)
	for _, r := range records[1:] {
		sum, ok := new(big.Rat).SetString(cmp.Or(r[2], "0")) // SQL's sum of no amounts is null
		if !ok {
			t.Fatalf("%q has no sum", r)
		}
		rows = append(rows, r[0]+" "+r[1]+" "+sum.RatString())
	}
	slices.Sort(rows)
	return rows
}

// build returns the program that make has built for all tests. Without it, build leaves out cgo, as the other
// tests do, so that Go has already compiled the packages.
func build(t testing.TB) string {
	t.Helper()
	if program := os.Getenv("PROGRAM_UNDER_TEST"); program != "" {
		return program
	}
	program := filepath.Join(t.TempDir(), "oncelog")
	cmd := exec.CommandContext(t.Context(), "go", "build", "-C", "../../../..", "-pgo=off", "-ldflags=-s -w", "-o", program, "./cmd/oncelog")
	cmd.Env, cmd.Stderr = append(os.Environ(), "CGO_ENABLED=0"), t.Output()
	check(t, cmd.Run())
	return program
}

// startNode starts a node, and returns a function that runs a command against it.
func startNode(t testing.TB, program string) func(stdin io.Reader, args ...string) []byte {
	t.Helper()
	return commandsAt(t, program, serve(t, program))
}

// serve starts a node, and returns its URL.
func serve(t testing.TB, program string) string {
	t.Helper()
	_, url := serveFrom(t, program, t.TempDir())
	return url
}

// serveFrom starts a node on a data directory.
func serveFrom(t testing.TB, program, dir string, flags ...string) (node *exec.Cmd, url string) {
	t.Helper()
	node = exec.CommandContext(t.Context(), program, "serve", "--data-dir", dir, "--log-level", "error",
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0")
	node.Args = append(node.Args, flags...)
	said, err := node.StderrPipe()
	check(t, err)
	check(t, node.Start())
	t.Cleanup(func() { _ = node.Wait() }) // the test's context has killed it
	for lines := bufio.NewScanner(said); url == ""; {
		if !lines.Scan() {
			t.Fatal("the node has ended")
		}
		url = regexp.MustCompile(`http://[0-9.:]+`).FindString(lines.Text())
	}
	return node, url
}

func commandsAt(t testing.TB, program, url string) func(stdin io.Reader, args ...string) []byte {
	return func(stdin io.Reader, args ...string) []byte {
		cmd := exec.CommandContext(t.Context(), program, append(args, "--targets", url, "--timeout", "1m")...)
		cmd.Stdin, cmd.Stderr = stdin, t.Output()
		out, err := cmd.Output()
		check(t, err)
		return out
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
