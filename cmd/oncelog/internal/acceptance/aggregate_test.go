package acceptance

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestAggregateAndFilters(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	publish := func(timestamp, payload string) {
		good(t, "", "publish", target, "--timeout=1m", "--topic=usage", "--timestamp", timestamp, payload)
	}
	tail := startCommand(t, "tail", target, "--after=0", "--where", `c="a,b"`, "--search", "LATE")
	publish("2026-10-25T00:30:00Z", `{"c":"a,b","t":1234567.5}`)
	publish("2026-10-25T01:30:00Z", `{"c":"a,b","t":"-1000","note":"late"}`)
	publish("2026-10-25T01:40:00Z", `{"c":"=x","t":"n/a"}`)
	require.Equal(t, "2", tail.out.Find(t, `^(\d+) .*late`))

	const skipped = `skipped 1 event without a number in "t"; see "oncelog get 3"` + "\n"
	require.Equal(t, result{out: `hour                     c    count       sum(t)
2026-10-25 02:00 +02:00  a,b      1  1,234,567.5
2026-10-25 02:00 +01:00  a,b      1       -1,000
`, err: skipped + "--top ranks by the sum of t, and left out 1 group\n"},
		do(t, "", "aggregate", target, "usage", "--sum=t", "--skip-invalid", "--by=c", "--top=1", "--window=hour", "--zone=Europe/Berlin"))
	require.Equal(t, result{out: "c,count,min(t)\n'=x,1,\n\"a,b\",2,-1000\n", err: skipped}, do(t, "", "aggregate", target, "--min=t", "--by=c", "-o", "csv"))
	var percentiles struct{ Permalink string }
	require.NoError(t, json.Unmarshal([]byte(do(t, "", "aggregate", target, "--p50=t", "--p99=t", "--by=c", "-o", "json").out), &percentiles))
	require.Equal(t, result{out: "c,count,p50(t),p99(t)\n'=x,1,,\n\"a,b\",2,-1000,1234567.5\n", err: skipped},
		do(t, "", "aggregate", target, "--permalink", percentiles.Permalink, "-o", "csv"))
	require.Equal(t, 2, strings.Count(good(t, "", "events", target, `--where=c="a,b"`, "-o", "json"), "\n"))
	require.Equal(t, 1, strings.Count(good(t, "", "events", target, "--until=2026-10-25 03:00", "--where=t>0", "--zone=Europe/Berlin", "-o", "json"), "\n"))

	require.Equal(t, `window                   count  max(t)
2026-10-24 18:00 +02:00      0    null
2026-10-25 00:00 +02:00      1  -1,000
2026-10-25 06:00 +01:00      0    null
`, good(t, "", "aggregate", target, "--where=t<0", "--max=t", "--window=6h", "--zone=Europe/Berlin", "--since=2026-10-24 20:00", "--until=2026-10-25 12:00", "--empty"))
	var days struct{ Permalink string }
	daily := good(t, "", "aggregate", target, "--window=1w", "--since=2026-10-01", "--empty", "-o", "json")
	require.NoError(t, json.Unmarshal([]byte(daily), &days))
	require.Equal(t, daily, good(t, "", "aggregate", target, "--permalink", days.Permalink+"&format=csv", "-o", "json"))
	tooMany := do(t, "", "aggregate", target, "--window=1ms", "--empty")
	require.Equal(t, cli.ExitFailed, tooMany.status)
	require.Contains(t, tooMany.err, "more than 1000000 rows")

	invoice := good(t, "", "aggregate", target, `--where=c="a,b"`, "--sum=t", "--since=2026-10-25", "--zone=Asia/Tokyo", "-o", "json")
	var totals struct{ Permalink string }
	require.NoError(t, json.Unmarshal([]byte(invoice), &totals))
	publish("2026-10-25T00:00:00Z", `{"c":"a,b","t":1}`)
	require.Equal(t, invoice, good(t, "", "aggregate", target, "--permalink", "https://example.com/aggregate"+totals.Permalink, "-o", "json"))
	narrower := do(t, "", "aggregate", target, "--permalink", totals.Permalink, "--where=t>0")
	require.Equal(t, cli.ExitFailed, narrower.status)
	require.Contains(t, narrower.err, "is 1 instead of 2")
}

// These mistakes are found without a node.
func TestWrongUseOfFiltersAndTotals(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"events --where a=~b":                                 `--where "a=~b": `,
		"tail --where timestamp":                              `--where "timestamp": `,
		"events --zone Local":                                 `--zone "Local": `,
		"aggregate --window 7m":                               `--window "7m": `,
		"aggregate --empty":                                   "--empty: it adds the windows without events, so it needs a window",
		"meter create m -t a --window 5h":                     "hours that divide a day, such as 6h",
		"meter create m -t a --p95 ms":                        `meters don't keep percentiles; use "oncelog aggregate --p95"`,
		"events --search=":                                    "must not be empty",
		"aggregate --top 3":                                   "--top",
		"aggregate --by a --top 0":                            "--top 0: must be 1 or more",
		"aggregate --since soon":                              "write 1h, 7d, today or this-month",
		"aggregate --permalink ?sum=a":                        "must be the whole permalink",
		"aggregate --permalink ?before=1&expect=0&targets=a":  `unknown parameter "targets"`,
		"aggregate --permalink ?before=1&expect=0 --before 2": "it already sets --before",
	} {
		f := do(t, "", strings.Fields(command)...)
		require.Equal(t, cli.ExitUsage, f.status, command)
		require.Contains(t, f.err, want, command)
	}
}
