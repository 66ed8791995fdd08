package acceptance

import (
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestWarningsReachScriptsAndStopErasures(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	typed := func(line string) result { return do(t, "", append(strings.Fields(line), "--targets="+address)...) }
	good(t, "", "publish", "--targets="+address, "--topic=usage", `{"customer":"acme","tags":["eu","trial"]}`)
	good(t, "", "publish", "--targets="+address, "--topic=usage", `{"customer":"globex","tags":["eu"],"secret":1}`)

	for selection, c := range map[string]struct {
		status int
		says   string
	}{
		"--where customer!='acme'":              {cli.ExitUsage, `--where "customer!='acme'": the quotes are part of the value`},
		"--where custmer!=acme":                 {cli.ExitFailed, `no event has the field "custmer"; did you mean "customer"?`},
		"--where client!=acme":                  {cli.ExitGood, `warning: --where "client!=acme": no event has the field "client"`},
		"--where tags!=trial":                   {cli.ExitFailed, "write tags[]!=trial"},
		"--topic usgae":                         {cli.ExitGood, `warning: topic "usgae": there is no such topic; did you mean "usage"?`},
		"--since 2025-12-17 --until 2025-01-17": {cli.ExitUsage, `--until "2025-01-17T00:00:00Z": it's earlier than since`},
	} {
		for _, command := range []string{"aggregate -o json ", "events -o json "} {
			r := typed(command + selection)
			require.Equal(t, c.status, r.status, selection)
			require.Equal(t, 1, strings.Count(r.err, c.says), "%s: %s", selection, r.err)
		}
		r := typed("erase --yes " + selection)
		require.Equal(t, cli.ExitUsage, r.status, selection)
		require.Contains(t, r.err, c.says, selection)
		require.Contains(t, r.err, "nothing was erased", selection)
	}
	require.Equal(t, result{out: "count\n2\n"}, typed("aggregate usage -o csv --where tags[]=eu"))
	tail := startCommand(t, "tail", "--targets="+address, "--after=last", "--where=tags=trial")
	tail.err.Find(t, `(tags is a list)`)

	require.Equal(t, result{out: "count\n0\n"},
		typed("aggregate -o csv --permalink ?before=3&expect=0&where=tags[]=eu"), "as version 0.2.0 meant it")
	require.Equal(t, result{out: "count\n2\n"},
		typed("aggregate -o csv --permalink ?before=3&expect=2&lists=true&where=tags[]=eu"))

	// It's safe to repeat an erasure, even if no event has the field afterwards.
	require.Contains(t, typed("erase --yes --where tags[]!=trial --where secret").out, "erased 1 event\n")
	require.Equal(t, "erased 0 events\n", typed("erase --yes --where tags[]!=trial --where secret").out)
}

func TestAListOfAMonthWithoutItsLastDayGetsAWarning(t *testing.T) {
	t.Parallel()
	address, _ := startNode(t)
	warnings := func(line string) int {
		r := do(t, "", strings.Fields(line+" --targets "+address)...)
		require.Equal(t, cli.ExitGood, r.status, "%s: %s", line, r.err)
		return strings.Count(r.err, "write 2026-11-01")
	}
	warnings("publish -t a {} --timestamp 2026-10-05")
	const short = " --since 2026-10-01 --until 2026-10-31"
	for _, read := range []string{"events", "events --zone Asia/Tokyo"} {
		assert.Equal(t, 1, warnings(read+short), read)
		assert.Zero(t, warnings(read+" --since 2026-10-01 --until 2026-11-01"), read)
		assert.Zero(t, warnings(read+" --since 2026-10-02 --until 2026-10-31"), read)
	}
	res, err := http.Get(address + "/events?since=2026-10-01&until=2026-10-31&zone=Asia/Tokyo")
	require.NoError(t, err)
	response, err := httputil.DumpResponse(res, true)
	require.NoError(t, err)
	assert.Contains(t, string(response), "write 2026-11-01")
	files := t.TempDir()
	assert.Equal(t, 1, warnings("export --dir "+files+short))

	// These commands stop at any warning, and their released versions send the same requests.
	erased := do(t, "", strings.Fields("export erase "+files+" --topic a --yes"+short)...)
	require.Equal(t, cli.ExitGood, erased.status, erased.err)
	require.Zero(t, warnings("erase --topic a --yes"+short))

	const lastSecond = " --since 2026-10-01 --until 2026-10-31T23:59:59"
	for _, read := range []string{"events", "events --zone Asia/Tokyo", "aggregate", "export --dir " + t.TempDir()} {
		assert.Equal(t, 1, warnings(read+lastSecond), read)
	}
	assert.Zero(t, warnings("erase --topic a --yes"+lastSecond))
}
