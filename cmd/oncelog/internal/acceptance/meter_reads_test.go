package acceptance

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// meteredNode starts a node with three events, and a monthly meter that counts them. It returns a
// function that runs a command line there.
func meteredNode(t *testing.T) (run func(line string) result) {
	t.Helper()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	good(t, "", "meter", "create", "tokens", "-t=usage", "--sum=tokens", "--by=account", "--window=month", "--zone=Europe/Berlin", target)
	for at, payload := range map[string]string{
		"2026-10-31T23:30Z": `{"account":1042,"tokens":1}`, // November in Berlin
		"2026-11-20T12:00Z": `{"account":"1042.0","tokens":20}`,
		"2026-12-05T12:00Z": `{"account":7e0,"tokens":300}`,
	} {
		good(t, "", "publish", "-t=usage", "--timestamp="+at, payload, target)
	}
	return func(line string) result { return do(t, "", append(strings.Fields(line), target)...) }
}

func TestTimesAsPeopleWriteThem(t *testing.T) {
	t.Parallel()
	run := meteredNode(t)
	const november = "2026-11  1042         1            1\n2026-11  1042.0       1           20\n"
	for line, want := range map[string]string{
		"meter show tokens --at 2026-11":                            november,
		"meter show tokens --since 2026-11 --until 2026/12":         november,
		"aggregate --since 2026-11 --until 2026-12 -o csv":          "count\n1\n",
		"aggregate --until 2026-11 --zone Europe/Berlin -o csv":     "count\n0\n",
		"aggregate --window month --zone utc -o csv":                "2026-12-01T00:00:00Z,1\n",
		"aggregate --window 14d":                                    "2026-10-19      1\n2026-11-16      1\n2026-11-30      1\n",
		"aggregate --window 30d -o csv":                             "\n2026-11-30T00:00:00Z,1\n",
		"meter create daily -t=usage --window=1d --zone=utc --json": `"window":"day","zone":"UTC"`,
	} {
		got := run(line)
		assert.Equal(t, cli.ExitGood, got.status, "%s: %s", line, got.err)
		assert.Contains(t, got.out, want, line)
	}
	require.Equal(t, run("aggregate --window 14d").out, run("meter show daily --window 14d").out)
	require.Contains(t, run("meter show tokens --at 2026-13").err, "month out of range")
	require.Contains(t, run("meter create fortnights -t=usage --window=fortnight").err, "a duration such as 5m, 6h or 14d")
	require.Contains(t, run("meter create fortnights -t=usage --window=2w").out, "is ready")
	require.Equal(t, run("aggregate usage --window 14d").out, run("meter show fortnights").out)
}

func TestAMeterSelectsLikeAScan(t *testing.T) {
	t.Parallel()
	run := meteredNode(t)
	for _, value := range []string{"1042.0", "1042", "1.042e3", `"1042.0"`, `"1042"`, "7.00", `"7.00"`, "07", "7.0 --where=account=1042.00"} {
		scanned := run("aggregate --sum=tokens --by=account --window=month --zone=Europe/Berlin -o csv --where=account=" + value)
		require.Equal(t, cli.ExitGood, scanned.status, scanned.err)
		require.Equal(t, scanned.out, run("meter show tokens -o csv --where=account="+value).out, value)
	}
	// A text that only looks like a number still names its group.
	require.Equal(t, "window,account,count,sum(tokens)\n2026-11-01T00:00:00+01:00,1.10,0,0\n",
		run("meter show tokens -o csv --where=account=1.10 --at=2026-11-15 --empty").out)
	require.Contains(t, run("meter forget tokens --where=account=7 --yes").out, "forgot 1 row")
	require.NotContains(t, run("meter show tokens").out, "2026-12")
}

func TestGetSaysThatAnEventWasRefused(t *testing.T) {
	t.Parallel()
	run := meteredNode(t)
	require.Equal(t, cli.ExitGood, run("meter create calls -t=call").status)
	require.Equal(t, cli.ExitFailed, run(`publish -t=usage --event-id=r2 --limit=tokens=5 {"account":1,"tokens":6}`).status)
	require.Equal(t, cli.ExitFailed, run(`publish -t=call --event-id=c1 --limit=calls=0 {}`).status) // the topic has no events
	for line, want := range map[string]string{
		"get usage r2": `event "r2" of the topic "usage" isn't stored: it was refused by a limit on the meter tokens`,
		"get usage/r2": `event "r2" of the topic "usage" isn't stored: it was refused by a limit on the meter tokens`,
		"get call/c1":  `event "c1" of the topic "call" isn't stored: it was refused by a limit on the meter calls`,
		"get usage r3": `there is no event "r3"`,
	} {
		got := run(line)
		require.Equal(t, cli.ExitFailed, got.status, line)
		require.Contains(t, got.err, want, line)
	}
	require.Contains(t, run("events -t=usage --event-id=r2").err, `warning: --event-id "r2": it was refused`)
	require.Equal(t, cli.ExitGood, run("erase -t=usage --event-id=r2 --refused --yes").status, "this warning doesn't stop an erasure")
	require.Equal(t, cli.ExitGood, run("meter remove calls").status)
	require.Contains(t, run("get call c1").err, "it was refused by a limit on a meter that has been removed")
}

func TestTheListOfMetersCountsTheirRows(t *testing.T) {
	t.Parallel()
	run := meteredNode(t)
	require.Regexp(t, `^meter +state +rows +refused +counts\ntokens +ready +3 +0 `, run("meter").out)
	require.Equal(t, cli.ExitGood, run("meter forget tokens --where=account=7 --yes").status)
	require.Contains(t, run("meter --json").out, `"rows":2,`)
}

func TestAMeterShowsItsRefusedHolds(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create tokens -t usage --sum tokens --by customer", cli.ExitGood)
	for range 2 {
		want(`hold -t usage --event-id r1 --limit tokens=1 {"customer":"acme","tokens":2}`, cli.ExitFailed)
	}
	want("meter", cli.ExitGood, "2 holds")
	want("meter -o json", cli.ExitGood, `"refused":0,"refused_holds":2`)
}

func TestSkippedEventsBelongToTheWholeMeter(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create tokens -t usage --sum tokens --by customer", cli.ExitGood)
	want(`publish -t usage {"customer":"bolt"}`, cli.ExitGood)
	want("meter show tokens --where customer=acme", cli.ExitGood, "in the whole meter, ")
}

func TestMeterShowOnlyPointsAtEventsThatExist(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	run := runsAtNewNode(t)
	run(cli.ExitGood, `publish -t usage {"customer":"acme"}`)
	run(cli.ExitGood, createWallet+" --after 0 --yes")
	run(cli.ExitGood, `publish -t grant {"customer":"acme","usd":1,"expires":"never"}`)
	run(cli.ExitGood, `publish -t usage {"customer":"acme","usd":1}`)
	run(cli.ExitGood, "meter create euros -t grant --sum eur")
	require.Contains(t, run(cli.ExitGood, "meter show wallet").err, `see "oncelog get 1"`)
	run(cli.ExitGood, "retention set usage --max-events 1 --yes")
	testenv.Eventually(t, func() bool {
		return run(cli.ExitGood, "aggregate usage -o csv").out == "count\n1\n"
	}, time.Minute, 50*time.Millisecond)
	require.Contains(t, run(cli.ExitGood, "meter show euros").err, `see "oncelog get 2"`)
	run(cli.ExitGood, "erase 2 --yes")
	for _, line := range []string{"meter show wallet", "meter statement wallet", "meter show euros"} {
		require.Regexp(t, "1 event had no number.*has been removed", run(cli.ExitGood, line).err)
	}
}
