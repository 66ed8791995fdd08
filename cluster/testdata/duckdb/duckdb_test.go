// Package duckdb tests the query of docs/export.md with a real DuckDB. That is a large download and needs
// a C compiler, so CI doesn't run it. In the repository's root, run
//
//	make build
//	CGO_ENABLED=1 go test -v -modfile cluster/testdata/duckdb/duckdb.mod ./cluster/testdata/duckdb
package duckdb

import (
	"bufio"
	"bytes"
	"database/sql"
	"encoding/csv"
	"fmt"
	"io"
	"maps"
	"math/big"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	_ "github.com/duckdb/duckdb-go/v2"
)

const events = 100_000

func TestSumsEqualThoseOfAggregate(t *testing.T) {
	root, err := filepath.Abs("../../..")
	check(t, err)
	guide, err := os.ReadFile(filepath.Join(root, "docs/export.md"))
	check(t, err)
	query := string(regexp.MustCompile("(?s)```sql\n(.*?);\n```").FindSubmatch(guide)[1])
	t.Chdir(t.TempDir())
	oncelog := startNode(t, filepath.Join(root, "bin/oncelog"))
	db, err := sql.Open("duckdb", "?autoinstall_known_extensions=false")
	check(t, err)
	defer db.Close()
	var version string
	check(t, db.QueryRow("SELECT version()").Scan(&version))

	// compare exports events with these amounts, and reports whether each query has oncelog's sums.
	compare := func(topic string, amount func(*rand.Rand) string, queries ...string) (equal []bool) {
		oncelog(usage(topic, amount), "publish")
		t.Logf("%s", oncelog(nil, "export", "--topic", topic, "--dir", "lake/"+topic, "--file-size", "8MiB"))
		rows, err := csv.NewReader(bytes.NewReader(
			oncelog(nil, "aggregate", "--topic", topic, "--sum", "amount", "--by", "customer", "--output", "csv"))).ReadAll()
		check(t, err)
		want := make(map[string]string)
		for _, row := range rows[1:] {
			want[row[0]] = row[len(row)-1]
		}
		if len(want) != customers {
			t.Fatalf("oncelog aggregate printed %v", rows)
		}
		t.Logf("oncelog: %s", want["customer-0"])
		for _, query := range queries {
			got := sums(t, db, strings.ReplaceAll(query, "lake/usage", "lake/"+topic))
			t.Logf("DuckDB %s: %s", version, got["customer-0"])
			equal = append(equal, maps.EqualFunc(want, got, isSameNumber))
		}
		return equal
	}
	const plain = `SELECT payload.customer AS customer, sum(payload.amount::DECIMAL(38, 18)) AS amount
		FROM read_json('lake/usage/*.jsonl.gz') GROUP BY customer`
	if equal := compare("usage", anyAmount, query, plain); !equal[0] {
		t.Error("the guide's query has other sums")
	} else if equal[1] {
		t.Error("a plain read_json is exact: either DuckDB has changed, or the amounts are too easy")
	}
	for topic, amount := range map[string]func(*rand.Rand) string{"integers": integer, "strings": quoted} {
		if !compare(topic, amount, plain)[0] {
			t.Errorf("a plain read_json rounds %s", topic)
		}
	}
}

// These return amounts that a double would round.
func integer(r *rand.Rand) string { return fmt.Sprint(1<<53 + 2*r.Int64N(1e6) + 1) }
func fraction(r *rand.Rand) string {
	return fmt.Sprintf("%d.%018d", r.Int64N(2e12)-1e12, r.Int64N(1e18))
}
func quoted(r *rand.Rand) string   { return `"` + fraction(r) + `"` }
func exponent(r *rand.Rand) string { return fmt.Sprintf("1.%012de-6", r.Int64N(1e12)) }
func anyAmount(r *rand.Rand) string {
	return []func(*rand.Rand) string{integer, fraction, fraction, quoted, exponent}[r.IntN(5)](r)
}

// customers is large enough that each sum of integers fits into a DECIMAL(38, 18).
const customers = 20

// usage returns events whose payloads also have the word amount in other places.
func usage(topic string, amount func(*rand.Rand) string) io.Reader {
	r := rand.New(rand.NewPCG(1, 1))
	var lines bytes.Buffer
	for i := range events {
		fmt.Fprintf(&lines, `{"topic":%q,"event_id":"%d","timestamp":"2026-01-01T00:00:00Z","source":"api","payload":`+
			`{"note":"\"amount\":1.5","tax":{"amount":0.1},"customer":"customer-%d","amount":%s}}`+"\n",
			topic, i, i%customers, amount(r))
	}
	return &lines
}

// sums returns each customer's amount as text.
func sums(t *testing.T, db *sql.DB, query string) map[string]string {
	t.Helper()
	rows, err := db.Query("SELECT customer, amount::VARCHAR FROM (" + query + ")")
	check(t, err)
	defer rows.Close()
	amounts := make(map[string]string)
	for rows.Next() {
		var customer, amount string
		check(t, rows.Scan(&customer, &amount))
		amounts[customer] = amount
	}
	check(t, rows.Err())
	return amounts
}

func isSameNumber(a, b string) bool {
	x, isX := new(big.Rat).SetString(a)
	y, isY := new(big.Rat).SetString(b)
	return isX && isY && x.Cmp(y) == 0
}

// startNode starts a node, and returns a function that runs a command for it and returns the output.
func startNode(t *testing.T, program string) func(stdin io.Reader, args ...string) []byte {
	t.Helper()
	node := exec.CommandContext(t.Context(), program, "serve", "--data-dir", t.TempDir(), "--log-level", "error",
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0")
	said, err := node.StderrPipe()
	check(t, err)
	check(t, node.Start())
	t.Cleanup(func() { _ = node.Wait() }) // the test's context has killed it
	var url string
	for lines := bufio.NewScanner(said); url == ""; {
		if !lines.Scan() {
			t.Fatal("the node has ended")
		}
		url = regexp.MustCompile(`http://[0-9.:]+`).FindString(lines.Text())
	}
	return func(stdin io.Reader, args ...string) []byte {
		cmd := exec.CommandContext(t.Context(), program, append(args, "--targets", url, "--timeout", "1m")...)
		cmd.Stdin, cmd.Stderr = stdin, t.Output()
		out, err := cmd.Output()
		check(t, err)
		return out
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
