package duckdb

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestPercentilesEqualQuantileDisc(t *testing.T) {
	program := build(t)
	t.Chdir(t.TempDir())
	// There is a group of each size, so that the ranks are rounded in every possible way.
	const groups = 120
	r := rand.New(rand.NewPCG(1, 1))
	var events, lines bytes.Buffer
	for group := range groups {
		for i := range group + 1 {
			ms, usd := r.IntN(40), fmt.Sprintf("%.*f", r.IntN(7), 100*r.NormFloat64())
			fmt.Fprintf(&lines, "g%03d,%d,%s\n", group, ms, usd)
			fmt.Fprintf(&events, `{"topic":"usage","event_id":"%d-%d","source":"api","timestamp":"2026-03-01T00:00:00Z",`+
				`"payload":{"model":"g%03d","ms":%d,"usd":%q}}`+"\n", group, i, group, ms, usd)
		}
	}
	check(t, os.WriteFile("calls.csv", lines.Bytes(), 0o600))
	args, selected := []string{"aggregate", "--by=model", "--output=csv"}, []string{"model", "count(*)"}
	for _, percent := range []int{50, 90, 95, 99} {
		args = append(args, fmt.Sprintf("--p%d=ms,usd", percent))
		selected = append(selected, fmt.Sprintf("quantile_disc(ms, 0.%d), quantile_disc(usd, 0.%[1]d)", percent))
	}
	theirs, err := csvOf("CREATE TABLE calls (model TEXT, ms INTEGER, usd DECIMAL(18, 6)); COPY calls FROM 'calls.csv' (HEADER false);",
		"SELECT "+strings.Join(selected, ", ")+" FROM calls GROUP BY 1 ORDER BY 1")
	check(t, err)
	want := plainRows(t, theirs)

	for _, flags := range [][]string{nil, {"--columns=model,ms,usd"}} {
		_, url := serveFrom(t, program, t.TempDir(), flags...)
		oncelog := commandsAt(t, program, url)
		oncelog(bytes.NewReader(events.Bytes()), "publish")
		for begun := time.Now(); flags != nil && !mostlyCovered.Match(oncelog(nil, "status", "--output=json")); {
			if time.Since(begun) > time.Minute {
				t.Fatal("the node builds no columns")
			}
			time.Sleep(200 * time.Millisecond)
		}
		if got := plainRows(t, oncelog(nil, args...)); len(got) != groups || !slices.Equal(got, want) {
			t.Errorf("with the flags %q:\noncelog: %q\nDuckDB:  %q", flags, got, want)
		}
	}
}

// mostlyCovered matches a status whose columns have at least 7,000 of the test's 7,260 events.
var mostlyCovered = regexp.MustCompile(`"covered": ?7\d{3}`)
