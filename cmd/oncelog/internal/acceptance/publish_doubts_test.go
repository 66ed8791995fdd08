package acceptance

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// warned requires that a command has succeeded with a warning, and returns its messages.
func warned(t *testing.T, r result) string {
	t.Helper()
	require.Equal(t, cli.ExitGood, r.status, r.err)
	require.Contains(t, r.err, "warning: ")
	return r.err
}

const (
	importedTime = "2020-11-03T10:00:00Z"
	// hasImportedTime is in the JSON of an event with that timestamp.
	hasImportedTime = `"timestamp":"` + importedTime + `","source"`
)

func TestEachLineOfALogHasItsOwnTime(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	const flags, timed = "--lines --source web1", `{"timestamp": "` + importedTime + `", "usd": 5}` + "\n"
	const log = "started\n" + timed + `{"timestamp":"soon"}` + "\n" + `{"timestamp":12.5}` + "\n" + `{"usd":1}` + "\n" + timed
	l := loader{t, url, "usage"}
	events := l.loads(log, flags)
	require.Equal(t, 6, strings.Count(events, "\n"))
	require.Equal(t, 2, strings.Count(events, hasImportedTime))
	require.Contains(t, l.pipe(log, flags+" --timestamp now").err, "stored 0, duplicates 6, conflicts 0")
	require.NotContains(t, loader{t, url, "now"}.loads(log, flags+" --timestamp now"), hasImportedTime)

	// No time stops a log, not even one that needs another flag.
	for flag, at := range map[string]string{"--zone UTC": "2020-11-03 10:00", "--date-order dmy": "03/11/2020 10:00Z"} {
		line, name := `{"Timestamp":"`+at+`"}`+"\n", strings.Fields(flag)[0]
		l.topic = "without" + name
		require.Contains(t, warned(t, l.file(line, flags)), name)
		require.NotContains(t, l.events(), `"timestamp":"2020`)
		l.topic = "with" + name
		require.Contains(t, l.loads(line, flags+" "+flag), hasImportedTime)
	}
}

func TestAnyRowsTimestampAppliesToItsFile(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	const byID = "--event-id-from id"
	for topic, file := range map[string]string{
		"table": "id,timestamp\n1,\n2," + importedTime + "\n",
		"json":  "\n" + `{"id":1}` + "\n" + `{"id":2,"timestamp":"` + importedTime + `"}` + "\n",
	} {
		l := loader{t, url, topic}
		require.Regexp(t, "line 2: timestamp is .*--timestamp now", l.refuses(file, byID))
		l.refuses(file, byID+" --as-is")
		require.Contains(t, l.file(file, byID+" --keep-going --zone Asia/Tokyo").err, "stored 1, duplicates 0, conflicts 0, skipped 1")
		require.Contains(t, l.events(), hasImportedTime)

		l.topic = topic + ".pipe"
		r := l.pipe(file, byID+" --keep-going")
		require.Equal(t, cli.ExitFailed, r.status)
		require.Regexp(t, "^stored 1, .*\noncelog: line 3: .*--timestamp now", r.err)
		require.NotContains(t, l.loads(file, byID+" --timestamp now"), hasImportedTime)
	}
	require.Contains(t, loader{t, url, "as-is"}.loads("id,timestamp\n1,"+importedTime+"\n", byID+" --as-is"), hasImportedTime)
	loader{t, url, "seconds"}.loads("id,timestamp\n1,\n2,12.5\n", byID)
}

func TestAcceptedDoubtsAreWarnings(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	l := loader{t, url, "usage"}
	const table = "day|code|eur\n2026-11-02|1,200|3\n2026-11-01|1,300|0,10\n"
	for _, r := range []result{l.file(table, "--rows --as-is"), l.pipe(table, "--rows --as-is")} {
		said := warned(t, r)
		require.Contains(t, said, `warning: line 2: code "1,200"`)
		require.Contains(t, said, `warning: line 3: eur "0,10"`)
		require.Contains(t, said, "warning: the times in the column day descend")
		require.Equal(t, 3, strings.Count(said, "warning"), said)
	}
	require.Equal(t, "stored 1, duplicates 0, conflicts 0\n", loader{t, url, "plain"}.file("day|eur\n2026-11-02|3\n", "--rows --as-is").err)
}

func TestOneRemarkStopsNoImport(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	const flags = "--event-id-from id --numbers kwh"
	for i, remark := range []string{"50%", "(1)", "$5", "+49 170 123 456", "1,5", "thanks "} {
		l := loader{t, url, fmt.Sprint("remark", i)}
		row, others := "x|1|"+remark+"\n", numbered(20, "|1|fine")+"y|1.250|fine\n"
		require.Contains(t, warned(t, l.file("id|kwh|note\n"+row+others, flags)), "line 2: ")
		require.Contains(t, warned(t, l.pipe("id|kwh|note\n"+others+row, flags)), "line 23: ")
		require.Equal(t, 22, strings.Count(l.events(), "\n"))
	}
	l := loader{t, url, "amounts"}
	require.Contains(t, l.refuses("id|kwh|usd\n"+numbered(20, "|1|")+"x|1|n/a\ny|1|3\nz|1|$5\n", flags), `usd "$5"`)
	require.Contains(t, l.refuses("id|kwh|name\n1|1|a\n2|1| b\n3|1| c\n", flags), "--trim")
	require.Contains(t, l.refuses("id|fee|kwh\n1|-|1.200\n2|0,10|1.300\n3|-|2.400\n", flags), "could be 2.400 or 2400")
}

func TestOneLateRowIsNoTrend(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	today := "n,day\n" + numbered(30, ",2026-11-02")
	require.Contains(t, warned(t, loader{t, url, "late"}.file(today+"0,2026-11-01\n", "--rows")), "may have times that descend")
	const opened = "n,day\n0,2026-11-01\n6,2026-11-06\n5,2026-11-05\n4,2026-11-04\n3,2026-11-03\n2,2026-11-02\n"
	require.Contains(t, loader{t, url, "opened"}.refuses(opened, "--rows"), "--any-order")
	require.Contains(t, loader{t, url, "days"}.refuses(today+numbered(11, ",2026-11-01"), "--rows"), "--any-order")

	const sizes = "file,n\na,1900000000\nb,1800000000\nc,1700000000\n"
	require.Contains(t, warned(t, loader{t, url, "bytes"}.file(sizes, "--rows")), "may have times that descend")
	require.Contains(t, loader{t, url, "times"}.refuses(sizes, "--rows --timestamp-from n"), "--any-order")
}

func TestALogMayBeginLikeAWrapper(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	const flags, failure = "--lines --source web1", `{"errors": [{"message": "x"}]}` + "\n"
	loader{t, url, "json"}.loads(failure+failure+`{"id":1}`+"\n", flags)
	loader{t, url, "text"}.loads(failure+"started\n", flags)
	require.Contains(t, loader{t, url, "wrappers"}.refuses(failure+"\n"+failure, flags), "jq -c")
	require.Contains(t, loader{t, url, "pages"}.refuses(failure+`{"errors": []}`+"\n"+failure, flags), "jq -c")
	require.Contains(t, warned(t, loader{t, url, "order"}.file(`{"time":"01/02/2026"}`+"\n", flags+" --date-order dmy")), "no effect")

	r := loader{t, url, "payloads"}.file(failure+`{"id":1}`+"\n", "--event-id-from id --keep-going")
	require.Contains(t, r.err, "stored 1, duplicates 0, conflicts 0, skipped 1")
}
