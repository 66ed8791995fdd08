package acceptance

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/command"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// loader publishes to one topic.
type loader struct {
	t          *testing.T
	url, topic string
}

func (l loader) args(input, flags string) []string {
	return append([]string{"publish", input, "--targets", l.url, "-t", l.topic}, strings.Fields(flags)...)
}

func (l loader) save(text string) string {
	file := filepath.Join(l.t.TempDir(), "file")
	saveFinished(l.t, file, text)
	return file
}

// saveFinished writes a file that is old enough for publish not to wait for the end of its last line.
func saveFinished(t *testing.T, file, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
	require.NoError(t, os.Chtimes(file, time.Time{}, time.Now().Add(-time.Hour)))
}

func (l loader) file(text, flags string) result { return do(l.t, "", l.args(l.save(text), flags)...) }

func (l loader) pipe(text, flags string) result { return do(l.t, text, l.args("-", flags)...) }

func (l loader) events() string {
	return good(l.t, "", "events", "--json", "--topic", l.topic, "--targets", l.url)
}

// loads requires that a file is published, and returns the topic's events. Only --as-is may cause a warning.
func (l loader) loads(text, flags string) string {
	l.t.Helper()
	r := l.file(text, flags)
	require.Equal(l.t, cli.ExitGood, r.status, r.err)
	if !strings.Contains(flags, "--as-is") {
		require.NotContains(l.t, r.err, "warning")
	}
	return l.events()
}

// refuses requires that nothing of a file is stored, and returns the message.
func (l loader) refuses(text, flags string) string {
	l.t.Helper()
	r := l.file(text, flags)
	require.Empty(l.t, l.events(), r.err)
	require.Equal(l.t, cli.ExitFailed, r.status, r.err)
	require.Contains(l.t, r.err, "nothing was published")
	return r.err
}

// numbered returns rows that begin with their number.
func numbered(n int, rest string) (rows string) {
	for i := range n {
		rows += fmt.Sprintf("%d%s\n", i+1, rest)
	}
	return rows
}

// Each case is a file that must store nothing, and the nearest right use.
func TestADoubtfulFileStoresNothing(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	url, _ := startNode(t)
	const byID, timed = "--event-id-from id", "--event-id-from id --timestamp-from at"
	for topic, c := range map[string]struct{ file, flags, says, remedy, stores string }{
		"decimal-comma": {
			"id;eur\n" + numbered(1500, ";3") + "x;0,10\n", byID, "line 1502: .*--numbers eur --decimal comma",
			"--numbers eur --decimal comma", `"eur":3}`,
		},
		"thousands": {"id,usd\n1,\"1,650.25\"\n", byID, "--numbers usd --decimal point", "--numbers usd --decimal point", `"usd":1650.25}`},
		"codes":     {"id,code\n1,\"1,200\"\n", byID, "--as-is", "--as-is", `"code":"1,200"}`},
		"spaces":    {"id,customer\n1,acme\n2, bolt\n3, bolt\n", byID, "line 3: .*--trim", "--trim", `"customer":"bolt"}`},
		"zone":      {"id,at\n1,2026-07-01 00:20:00\n", timed, "--zone", "--zone Europe/Amsterdam", `"2026-06-30T22:20:00Z"`},
		"midnight":  {"id,at\n1,2026-07-01 00:00:00\n", timed, "--zone", "--as-is", `"2026-07-01T00:00:00Z"`},
		"log-zone":  {`{"at":"2026-07-01 00:20"}` + "\n", "--lines --source web1 --timestamp-from at", "--zone", "--zone UTC", `"2026-07-01T00:20:00Z"`},
		"encoding": {
			"id,name\n" + numbered(30, ",acme") + "31,Caf\xe9\n", byID, "line 32: .*--encoding windows-1252, or else name its encoding\n$",
			"--encoding windows-1252", `"name":"Café"}`,
		},
		"json-encoding": {"{\"id\":1}\n{\"id\":\"Caf\xe9\"}\n", byID, "--encoding windows-1252", "--encoding windows-1252", `"id":"Café"}`},
		"unmarked":      {"a\x00\n\x00", "--lines --source web1", "--encoding utf-16le", "--encoding utf-16le", `"message":"a"}`},
		"zero-byte":     {"ab\x00c\n", "--lines --source web1", "--encoding utf-8", "--encoding utf-8", `"message":"ab\u0000c"}`},
		"dollars":       {"id,n\n1,- $20.00\n", byID, "--numbers n --decimal point", "--numbers n", `"n":-20.00}`},
		"pounds":        {"id,n\n1,£7.40\n", byID, "--numbers n --decimal point", "--numbers n", `"n":7.40}`},
		"euros":         {"id;n\n1;12,50 €\n", byID, "--numbers n --decimal comma", "--numbers n --decimal comma", `"n":12.50}`},
		"descending":    {"day,n\n2026-11-02,1\n2026-11-01,1\n", "--rows", "column day descend.*--any-order", "--any-order", `"2026-11-01"`},
		"descends-late": {
			"n,day\n" + numbered(150, ",2026-11-02") + numbered(51, ",2026-11-01"), "--rows", "--any-order", "--any-order", `"2026-11-02"`,
		},
		"joined": {
			"call,n\na,1\nb,1\ncall,n\nb,1\n", "--rows --any-order", "line 5: .*load each download on its own", "--as-is", `"call":"b"`,
		},
		"implied-zone": {
			"id,timestamp\n1,2026-11-02 10:00\n", byID, "--zone .*--timestamp now\n.*--as-is",
			"--timestamp now", `"2026-11-02 10:00"}`,
		},
		"unused-zone": {"id,at\n1,2026-07-01 00:20\n", byID + " --zone Asia/Tokyo", "--timestamp-from", "--timestamp-from at", `"2026-06-30T15:20:00Z"`},
		"wrapper":     {trail, "--lines --source web1", "jq -c", "--as-is", `"Records"`},
	} {
		t.Run(topic, func(t *testing.T) {
			t.Parallel()
			l := loader{t, url, topic}
			require.Regexp(t, c.says, l.refuses(c.file, c.flags))
			require.Contains(t, l.loads(c.file, c.flags+" "+c.remedy), c.stores)
		})
	}
}

func TestTheTimesOfRows(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	for topic, c := range map[string]struct{ file, flags, want string }{
		"joined":        {"id,Date,Time\n1,1/5/2026,13:08\n", "--timestamp-from Date --timestamp-from Time --date-order mdy --zone UTC", "2026-01-05T13:08:00Z"},
		"offset-wins":   {"id,at\n1,2026-07-01 00:20:00+01:00\n", "--timestamp-from at --zone Asia/Tokyo", "2026-06-30T23:20:00Z"},
		"date":          {"id,at\n1,2026-07-01\n", "--timestamp-from at", "2026-07-01T00:00:00Z"},
		"date-in-zone":  {"id,at\n1,2026-07-01\n", "--timestamp-from at --zone Asia/Tokyo", "2026-06-30T15:00:00Z"},
		"month-name":    {"id;at\n1;Mar 14, 2026 3:05 PM\n", "--timestamp-from at --as-is", "2026-03-14T15:05:00Z"},
		"implied-table": {"id,Timestamp\n1,2026-11-02T10:00:00Z\n", "", "2026-11-02T10:00:00Z"},
		"implied-json":  {`{"id":1,"timestamp":"2026-11-02T10:00:00Z"}`, "", "2026-11-02T10:00:00Z"},
		"implied-order": {"id,timestamp\n1,02/11/2026\n", "--date-order dmy", "2026-11-02T00:00:00Z"},
		"fixed":         {"id,timestamp\n1,2026-11-02T10:00:00Z\n", "--timestamp 2026-01-01 --zone Asia/Tokyo", "2025-12-31T15:00:00Z"},
	} {
		t.Run(topic, func(t *testing.T) {
			t.Parallel()
			require.Contains(t, loader{t, url, topic}.loads(c.file, "--event-id-from id "+c.flags), `"timestamp":"`+c.want+`","source"`)
		})
	}
	events := loader{t, url, "now"}.loads("id,timestamp\n1,2020-11-02T10:00:00Z\n", "--event-id-from id --timestamp now")
	require.NotContains(t, events, `"timestamp":"2020-11-02T10:00:00Z","source"`)
}

func TestEachEventGetsItsOwnCurrentTime(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	l := loader{t, url, "usage"}
	r := l.pipe("id,timestamp\n"+numbered(1000, ",2020-11-02T10:00:00Z"), "--event-id-from id --timestamp now")
	require.Equal(t, cli.ExitGood, r.status, r.err)
	times := regexp.MustCompile(`"timestamp":"([^"]+)","source"`).FindAllStringSubmatch(l.events(), -1)
	require.Len(t, times, 1000)
	require.NotEqual(t, times[0][1], times[999][1])
}

func TestFilesOfTheLastReleaseStillLoad(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	const zoned = `{"id":1,"timestamp":"11/14/2026 3:05 PM PST"}`
	require.Contains(t, loader{t, url, "zone"}.refuses(zoned, "--event-id-from id"), "can't be read as a time")
	loader{t, url, "zone"}.loads(zoned, "--event-id-from id --timestamp now")
	loader{t, url, "months"}.loads("customer,Jan 31 2026\nacme,5\n", "--rows")
	prices := loader{t, url, "prices"}.loads("id,price,kwh\n1,\"12,50 €\",1.250\n2,3,2.125\n", "--event-id-from id --numbers kwh --as-is")
	require.Contains(t, prices, `"kwh":2.125`)

	const events = "topic,event_id,timestamp,source,payload\n" + `"t","1",2026-01-01,s,{"a":1,"b":2}` + "\n" + `"t","2",2026-01-01,s,"{}"` + "\n"
	require.Contains(t, do(t, events, "publish", "--keep-going", "--targets", url).err, "stored 1, duplicates 0, conflicts 0, skipped 1")
}

func TestAnInvalidLastRowStoresNothing(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	l := loader{t, url, "usage"}
	const flags = "--event-id-from id --numbers n"
	file := "id,n\n" + numbered(1500, ",$1") + "x,€2\n"
	require.Regexp(t, `line 1502: n "€2" can't be summed.*--keep-going`, l.refuses(file, flags))
	l.refuses(file, flags+" --as-is")

	redirected, err := os.Open(l.save(file))
	require.NoError(t, err)
	defer func() { require.NoError(t, redirected.Close()) }()
	var said strings.Builder
	require.Equal(t, cli.ExitFailed, command.Run(t.Context(), l.args("-", flags), redirected, &said, &said))
	require.Contains(t, said.String(), "nothing was published", "standard input can be a regular file")

	require.Contains(t, l.file(file, flags+" --keep-going").err, "stored 1,500, duplicates 0, conflicts 0, skipped 1")
}

func TestOneMessageHasAllFlags(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	l := loader{t, url, "usage"}
	const file = "Datum;Zeit;Kunde;Menge;Betrag\n03.07.2026;00:20; acme;1;3 €\n02.07.2026;10:00; bolt;1.200;12,50 €\n"
	flags := "--rows --timestamp-from Datum --timestamp-from Zeit"
	said := l.refuses(file, flags)
	for _, advice := range regexp.MustCompile(`--(numbers \w+ --decimal \w+|trim|any-order|zone Europe/Berlin|date-order dmy)`).FindAllString(said, -1) {
		flags += " " + advice
	}
	require.Regexp(t, `"timestamp":"2026-07-02T08:00:00Z".*"Kunde":"bolt","Menge":1200,"Betrag":12.50}`, l.loads(file, flags))
}

func TestAPipeStopsBeforeItsFirstDoubtfulRow(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	r := loader{t, url, "a"}.pipe("id;eur\n1;3\n2;4\n3;0,10\n4;5\n", "--event-id-from id")
	require.Equal(t, cli.ExitFailed, r.status)
	require.Regexp(t, `^stored 2, .*\noncelog: stopped after the event on line 3; .*\nline 4: .*--numbers eur`, r.err)
}

func TestTheZoneOfCompleteEvents(t *testing.T) {
	t.Parallel()
	url, _ := startNode(t)
	publish := "publish FILE --targets " + url
	const table = "topic,event_id,timestamp,source,payload\na,1,2026-07-01 00:20:00,s,{}\n"
	require.Regexp(t, "nothing was published:\nline 2: .*--zone", doWithFile(t, publish, table))
	require.Contains(t, doWithFile(t, publish+" --zone Europe/Amsterdam", table), "stored 1")

	// JSON follows the API's rule, and is read once.
	const event = `{"topic":"a","event_id":"2","timestamp":"2026-07-01 00:20:00","source":"s","payload":{}}` + "\n"
	require.Contains(t, doWithFile(t, publish+" --zone Europe/Amsterdam", event), "leave out --zone")
	require.Contains(t, doWithFile(t, publish, event+"{}\n"), "stored 1")
	require.Regexp(t, `(?s)2026-06-30T22:20:00Z.*2026-07-01T00:20:00Z`, loader{t, url, "a"}.events())

	require.Contains(t, doWithFile(t, publish+" --zone Amsterdam", table), "no time zone has this name")
	require.Contains(t, doWithFile(t, publish+" --encoding ansi", table), "no supported encoding has this name")
}
