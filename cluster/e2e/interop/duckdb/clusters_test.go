package duckdb

import (
	"bytes"
	"fmt"
	"io"
	"math/big"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// The example in "When one cluster isn't enough" runs against two clusters of one node each.
func TestOneQueryAddsUpSeveralClusters(t *testing.T) {
	example := commandsOfSection(t, "../../../../docs/large-logs.md", "When one cluster isn't enough")
	program := build(t)
	urlA, urlB := serve(t, program), serve(t, program)
	a, b := commandsAt(t, program, urlA), commandsAt(t, program, urlB)
	t.Chdir(t.TempDir())

	// requireTotal runs the example in a shell. There, duckdb only saves its query for the library to run.
	requireTotal := func(customers, events int, usd string) {
		t.Helper()
		const programs = `oncelog() { "$PROGRAM" "$@" --timeout 1m; }; duckdb() { [ "$1" = -c ] && printf %s "$2" >query.sql; }; `
		shell := exec.CommandContext(t.Context(), "sh", "-euc", programs+example)
		shell.Env = append(os.Environ(), "PROGRAM="+program, "CLUSTER_A="+urlA, "CLUSTER_B="+urlB)
		shell.Stdout, shell.Stderr = t.Output(), t.Output()
		check(t, shell.Run())
		sql, err := os.ReadFile("query.sql")
		check(t, err)
		sum, _ := new(big.Rat).SetString(usd)
		want := fmt.Sprintf("%d %d %s", customers, events, sum.RatString())
		if got := query(t, "", string(sql)); len(got) != 1 || got[0] != want {
			t.Fatalf("the customers, events and sum are %q instead of %q", got, want)
		}
	}

	// Both clusters use the same positions, and so the same file names. A grant isn't usage.
	a(usageOf("acme", "0.1", 100), "publish")
	a(usageOf("initech", "0.000000000000000001", 3), "publish")
	b(usageOf("globex", "19.99", 10), "publish")
	b(nil, "publish", "--topic=grant", `{"customer": "globex", "usd": 500, "expires": "never"}`)
	requireTotal(3, 113, "209.900000000000000003")
	for _, oncelog := range []func(io.Reader, ...string) []byte{a, b} {
		if rules := oncelog(nil, "retention", "--json"); !bytes.Contains(rules, []byte(`"keep_keys_seconds"`)) {
			t.Errorf("a cluster's keys don't expire: %s", rules)
		}
	}

	// Retries that reach the customer's own cluster add nothing. Only the last of globex's events is new.
	a(usageOf("acme", "0.1", 100), "publish")
	b(usageOf("globex", "19.99", 11), "publish")
	requireTotal(3, 114, "229.890000000000000003")

	// A retry that reaches the other cluster counts twice, as the manual warns.
	b(usageOf("acme", "0.1", 1), "publish")
	requireTotal(3, 115, "229.990000000000000003")
}

// usageOf returns a customer's first n events. A second call returns their retries.
func usageOf(customer, usd string, n int) io.Reader {
	var lines bytes.Buffer
	for i := range n {
		fmt.Fprintf(&lines, `{"topic":"usage","event_id":"%s/%d","timestamp":"2026-01-01T00:00:00Z","source":"api",`+
			`"payload":{"customer":%[1]q,"usd":%[3]s}}`+"\n", customer, i, usd)
	}
	return &lines
}

// commandsOfSection returns the shell blocks in a section of a document, as one script.
func commandsOfSection(t *testing.T, document, heading string) string {
	t.Helper()
	text, err := os.ReadFile(document)
	check(t, err)
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var script strings.Builder
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		script.WriteString(block[1])
	}
	if script.Len() == 0 {
		t.Fatalf("%s has no commands under %q", document, heading)
	}
	return script.String()
}
