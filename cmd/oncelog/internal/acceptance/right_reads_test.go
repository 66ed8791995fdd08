package acceptance

import (
	"bytes"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

// These tests have reads that resemble the mistakes in rejected_reads_test.go, but are right.

func (u apiUser) publishMany(topic, prefix string, count int, payload string) {
	u.t.Helper()
	events := make([]string, count)
	for i := range events {
		events[i] = eventLine(topic, fmt.Sprint(prefix, i), payload)
	}
	u.send(200, "POST /publish/batch", "["+strings.Join(events, ",")+"]")
}

func TestSomebodyElsesEventStopsNoRead(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	u.publishMany("order", "old", 5, `{"coupon":"SAVE","host":"a","interval":1}`)
	u.publishMany("order", "new", 70, `{"host":"a","interval":1}`)
	u.publish(200, "order", "odd", `{"errors":1,"items":[{"discount":1}],"coupon":["A"]}`)
	u.get(400, "/aggregate?sum=cost")
	u.send(200, "PUT /schemas?topic=order", `{"properties":{"cost":{"type":"number"},"host":{"type":"string"}}}`)
	for read, count := range map[string]int{
		"where=!error": 76, "where=!internal": 76, "sum=discount": 76, "sum=cost": 76, whereParameter(`coupon="SAVE"`): 5,
	} {
		totals := u.get(200, "/aggregate?"+read)
		assert.Contains(t, totals, fmt.Sprintf(`"count":%d,`, count), read)
		assert.Contains(t, totals, `"doubtful"`, read)
	}
	u.get(200, "/events?where=!error")
	u.run("erase --yes --where !error", cli.ExitUsage, "nothing was erased")
	u.run("erase --yes --where internal!=true", cli.ExitUsage, "nothing was erased")
}

func TestAFieldInQuotesCountsHoweverItsEventsNestIt(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	u.publishMany("usage", "old", 3, `{"attributes":{"app.cached_tokens":1}}`)
	const name, quoted = "attributes.app.cache_tokens", `"attributes.app.cache_tokens"`
	export := "export --format parquet -t usage --dir " + t.TempDir() + " --column cache="
	for command, status := range map[string]int{
		"aggregate --sum ": cli.ExitFailed, "meter create cache -t usage --sum ": cli.ExitUsage, export: cli.ExitFailed,
	} {
		u.run(command+name, status, quoted+")")
		u.run(command+quoted, cli.ExitGood)
	}
	u.run("meter create grouped -t usage --by "+quoted, cli.ExitGood)
	u.publish(200, "usage", "new", `{"attributes":{"app.cache_tokens":7}}`)

	const total = `"sum":{"` + name + `":"7"}`
	assert.Contains(t, u.get(200, "/aggregate?sum="+url.QueryEscape(quoted)), total)
	assert.Contains(t, u.get(200, "/aggregate?format=csv&by="+url.QueryEscape(quoted)), name+",count")
	assert.Contains(t, u.get(200, "/meters/cache/totals"), total)
	u.run("aggregate --sum "+quoted, cli.ExitGood, "sum("+name+")")
	u.run("meter create cache -t usage --sum "+quoted, cli.ExitGood)
	u.run(export+name, cli.ExitGood, "Exported 1 event")

	file := filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(file, []byte("[meter.cache]\ntopic = ['usage']\nsum = '"+quoted+"'\n"), 0o600))
	u.run("apply "+file, cli.ExitGood)
}

func TestARangeThatTheCalendarHasEmptiedIsNoMistake(t *testing.T) {
	t.Parallel()
	u := newReader(t)
	u.run("meter create daily -t usage --window day", cli.ExitGood)
	// Like this-month and yesterday on the first of a month, these are in the wrong order on any day.
	for _, times := range [][2]string{{"tomorrow", "yesterday"}, {"tomorrow", "1h"}, {"today", "2025-01-01"}} {
		parameters := "?since=" + times[0] + "&until=" + times[1]
		assert.Contains(t, u.get(200, "/aggregate"+parameters), `"empty_range"`)
		assert.Contains(t, u.get(200, "/meters/daily/totals"+parameters), `"empty_range"`)
		assert.NotContains(t, u.get(200, "/events"+parameters), "event_id")
		flags := " --since " + times[0] + " --until " + times[1]
		for _, read := range []string{"events", "aggregate", "aggregate --window day --empty", "meter show daily", "meter show daily --empty"} {
			u.run(read+flags, cli.ExitGood, "no event can match")
		}
		u.run("erase --yes"+flags, cli.ExitUsage, "nothing was erased")
	}
	u.get(400, "/aggregate?since=1d&until=7d")
	u.run("aggregate --since now --until 7d", cli.ExitUsage, "swap them")
}

func TestAnExportContinuesAfterItsStartWouldHavePassedItsEnd(t *testing.T) {
	t.Parallel()
	u := newReader(t)
	dir := t.TempDir()
	export := "export --dir " + dir + " --since 30d --until "
	u.run(export+"2025-11-01", cli.ExitUsage, "it's earlier than since")
	u.run(export+"2099-01-01", cli.ExitGood, "No new events")

	// The first run moves back to October 2025.
	file := filepath.Join(dir, ".oncelog-export.state")
	state, err := os.ReadFile(file)
	require.NoError(t, err)
	state = regexp.MustCompile(`("since": ?")[^"]+`).ReplaceAll(state, []byte("${1}2025-10-01T00:00:00Z"))
	require.NoError(t, os.WriteFile(file, bytes.Replace(state, []byte("2099-01-01"), []byte("2025-11-01"), 1), 0o600))
	u.publish(200, "usage", "late", "{}")
	u.run(export+"2025-11-01", cli.ExitGood, "Exported 1 event")
}
