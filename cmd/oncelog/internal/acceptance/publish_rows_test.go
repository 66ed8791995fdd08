package acceptance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestPublishATableWithoutIDs(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	file := filepath.Join(t.TempDir(), "usage.csv")
	save := func(text string) { saveFinished(t, file, text) }
	const totals = "aggregate usage --sum usd --by customer --output csv"
	publish := "publish -t usage " + file

	save("customer,usd\nacme,0.10\nacme,0.10\nglobex,3")
	want(publish+" --rows", cli.ExitGood, "stored 3, duplicates 0, conflicts 0")
	before := want(totals, cli.ExitGood, "acme,2,0.2", "globex,1,3")
	want(publish, cli.ExitUsage, "--rows")
	want(publish+" --event-id-from id", cli.ExitFailed, "there is no column id", "--rows")
	require.Contains(t, do(t, "customer,usd\nacme,1", "publish", "-t", "usage", "-").err, "--rows")
	want("publish "+file, cli.ExitFailed, "--rows")

	save("\ufeffcustomer;usd\r\nacme;0.10\r\nacme;0.10\r\nglobex;3\r\n")
	want(publish+" --rows", cli.ExitGood, "stored 0, duplicates 3, conflicts 0")
	want(totals, cli.ExitGood, before)

	save("customer,usd\nacme,0.10\nacme,0.10\nglobex,3\nacme,0.10\nacme\n")
	want(publish+" --rows", cli.ExitFailed, "nothing was published", `line 6: 1 field for 2 columns`)
	want(publish+" --rows --keep-going", cli.ExitFailed, "stored 1, duplicates 3, conflicts 0", "line 6: ", "can't skip this row")
	save("customer,usd\nacme,0.10\nacme,0.10\nglobex,3\nacme,0.10\nacme,1\n")
	want(publish+" --rows", cli.ExitGood, "stored 1, duplicates 4, conflicts 0")

	// The events have this machine's name as their source, but only the flag changes their ids.
	machine, err := os.Hostname()
	require.NoError(t, err)
	want(publish+" --rows --source "+machine, cli.ExitGood, "stored 5, duplicates 0")

	for _, flag := range []string{"--lines", "--event-id-from=customer", "--event-id=1"} {
		want(publish+" --rows "+flag, cli.ExitUsage, "--rows")
	}
	want("publish --rows "+file, cli.ExitUsage, "--rows needs --topic")
}

func TestPublishATableWhoseNewestRowsComeFirst(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	file := filepath.Join(t.TempDir(), "usage.csv")
	save := func(rows string) { saveFinished(t, file, "day,usd\n"+rows) }
	publish := "publish -t usage --rows --any-order " + file

	save("2026-11-02,1\n2026-11-02,1\n2026-11-01,3\n")
	want("publish -t plain --rows "+file, cli.ExitFailed, "nothing was published", "column day descend", "--any-order", "a new topic")
	require.NotContains(t, want(publish, cli.ExitGood, "stored 3"), "warning")

	// The next download has a new day and another equal row, but no longer the oldest day.
	save("2026-11-03,5\n2026-11-02,1\n2026-11-02,1\n2026-11-02,1\n")
	want(publish, cli.ExitGood, "stored 2, duplicates 2, conflicts 0")
	want("aggregate usage --sum usd --output csv", cli.ExitGood, "5,11")
	save("2026-11-05\n2026-11-04,1\n2026-11-03,5\n")
	want(publish+" --keep-going", cli.ExitFailed, "skipped line 2", "stored 1, duplicates 1")
	want("publish -t usage --lines --any-order "+file, cli.ExitUsage, "add --rows")
}

func TestPublishWarnsOfRowsThatAProviderHasRewritten(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	for topic, flags := range map[string]string{"dated": " --timestamp-from day", "undated": ""} {
		load := func(rows string) string {
			r := do(t, "usd,day\n"+rows, strings.Fields("publish - --rows --any-order --targets "+address+" -t "+topic+flags)...)
			require.Equal(t, cli.ExitGood, r.status, r.err)
			return r.err
		}
		require.NotContains(t, load("1,2026-11-02\n3,2026-11-01\n"), "warning")
		require.NotContains(t, load("5,2026-11-03\n2,2026-11-02\n1,2026-11-02\n3,2026-11-01\n"), "warning")
		require.Regexp(t, "warning: line 4 .*--event-id-from", load("6,2026-11-04\n5,2026-11-03\n4,2026-11-01\n"))
		require.Regexp(t, "warning: line 2 .*--event-id-from", load("7,2026-11-01\n6,2026-11-04\n"))
	}
}

func TestPublishAFileThatIsStillBeingWritten(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	file := filepath.Join(t.TempDir(), "usage.csv")
	for topic, flag := range map[string]string{"a": "--rows", "b": "--lines --source web1", "c": "--event-id-from customer"} {
		publish := "publish " + file + " " + flag + " -t " + topic
		saveFinished(t, file, "customer,usd\r\nglobex,3\r\nacme,25")
		want(publish+".plain", cli.ExitGood, "line 3 has no line break", "--whole-lines")
		want(publish+" --whole-lines", cli.ExitGood, "line 3 has no line break yet")

		saveFinished(t, file, "customer,usd\r\nglobex,3\r\nacme,2500\r")
		require.NotContains(t, want(publish+" --whole-lines", cli.ExitGood, "stored 1,", "conflicts 0"), "warning")
		require.NotContains(t, want("events --output json --topic "+topic, cli.ExitGood, `2500"}`), `25"}`)
	}
	want("publish --whole-lines "+file, cli.ExitUsage, "a table or a log file")
}
