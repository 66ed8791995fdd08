package acceptance

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
)

func TestMeterCommands(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.Find(t, `n1 serves (http://[0-9.:]+);`)
	// want runs a command, and checks its exit status and that it prints each of the parts.
	want := func(stdin string, args []string, status int, parts ...string) {
		t.Helper()
		got := do(t, stdin, append(args, target)...)
		require.Equal(t, status, got.status, "%q: %s", args, got.err)
		for _, part := range parts {
			require.Contains(t, got.out+got.err, part, "%q", args)
		}
	}
	type words = []string
	const march = "--timestamp=2026-03-31T22:30:00Z" // April in Berlin
	want("", words{"publish", "-t", "usage", march, `{"customer":"acme","tokens":1200}`}, cli.ExitGood)
	want("", words{"meter"}, cli.ExitGood, "There are no meters")
	for _, flags := range []words{
		{},
		{"--topic="},
		{"-t=usage", "--sum="},
		{"-t=usage", "--window=5m"},
		{"-t=usage", "--zone=Mars"},
		{"-t=usage", "--where=plan~pro"},
		{"-t=usage", "--where=customer!='test'"},
	} {
		want("", append(words{"meter", "create", "tokens"}, flags...), cli.ExitUsage)
	}
	create := words{"meter", "create", "tokens", "-t=usage", "--sum=tokens", "--by=customer", "--window=month", "--zone=Europe/Berlin"}
	want("", create, cli.ExitGood, "the meter tokens is ready")
	want("", append(create, "--json"), cli.ExitGood, `"ready":true`)
	want("", words{"meter", "create", "tokens", "-t=usage"}, cli.ExitFailed, "another definition")
	want("", words{"meter", "create", "daily", "-t=usage", "--window=1d", "--json"}, cli.ExitGood, `"window":"day"`)
	want("", words{"meter", "show", "daily", "--window=1w", "--since=2026-03-23", "--empty"}, cli.ExitGood,
		"week        count\n2026-03-23      0\n2026-03-30      1\n2026-04-06      0\n")
	want("", words{"meter", "show", "daily", "--window=6h"}, cli.ExitFailed, "shorter than the meter's own window")
	want("", words{"meter", "remove", "daily"}, cli.ExitGood)
	want("", words{"meter", "create", "typo", "-t=usage", "--by=custmer"}, cli.ExitUsage, `did you mean "customer"?`)
	want("", words{"meter", "create", "typo", "-t=usage", "--by=client"}, cli.ExitGood, "warning", `no event has the field "client"`)
	want("", words{"meter", "remove", "typo"}, cli.ExitGood, "the meter typo is removed")

	const event = `{"topic":"usage","timestamp":"2026-04-02","source":"s","payload":{"customer":"acme","tokens":500},"limits":{"tokens":2000}`
	want(event+`,"event_id":"a"}`+"\n"+event+`,"event_id":"b"}`+"\n", words{"publish", "-"}, cli.ExitFailed,
		"stored, tokens=1700", "stored 1, duplicates 0, conflicts 0, refused 1", "line 2: over the limit: tokens is at 1700")
	want(`{"id":"c","customer":"acme","tokens":500}`, words{"publish", "-", "-t=usage", march, "--event-id-from=id", "--limit=tokens=2000", "--json"},
		cli.ExitFailed, `{"status":"refused","topic":"usage","event_id":"c","meter":"tokens","totals":{"tokens":"1700"},"left":{"tokens":"300"},"resets":"2026-04-30T22:00:00Z","window_ends":{"tokens":"2026-04-30T22:00:00Z"},"retry_at":"2026-04-30T22:00:00Z"}`)
	for _, limit := range []string{"", "tokens", "tokens=", "tokens=1,000", "tokens=1,tokens=2"} {
		want("", words{"publish", "-t=usage", "--limit=" + limit, "{}"}, cli.ExitUsage, "--limit")
	}
	want("", words{"publish", "-", "--limit=tokens=5"}, cli.ExitUsage, "--limit needs --topic")
	want("", words{"publish", "-t=usage", "--limit=tokns=5", "{}"}, cli.ExitFailed, "names no meter")

	want("", words{"meter"}, cli.ExitGood, "tokens  ready     1        2  tokens in usage by customer per month (Europe/Berlin)")
	want("", words{"meter", "show", "tokens", "--since=2026-04-01"}, cli.ExitGood, "2026-04  acme          2        1,700")
	want("", words{"meter", "show", "tokens", "--at=2026-04-15", "--output=csv"}, cli.ExitGood, "2026-04-01T00:00:00+02:00,acme,2,1700")
	want("", words{"meter", "show", "tokens", "--where=customer=bolt"}, cli.ExitGood, "no such rows")
	want("", words{"meter", "show", "tokens", "--since=2026-04-02"}, cli.ExitFailed, "2026-05-01T00:00:00+02:00")
	want("", words{"erase", "1", "--dry-run"}, cli.ExitGood, "oncelog meter forget tokens --where customer=VALUE")

	for _, flags := range []words{{"--yes"}, {"--yes", "--where=customer="}, {"--yes", "--where=customer='acme'"}, {"--where=customer=acme"}} {
		want("", append(words{"meter", "forget", "tokens"}, flags...), cli.ExitUsage)
	}
	want("", words{"meter", "forget", "tokens", "--where=customer=acme", "--dry-run"}, cli.ExitGood, "would forget 1 row",
		"for customer=acme, and free what holds reserve")
	want("", words{"hold", "-t=usage", "--event-id=h", "--limit=tokens=9", `{"customer":"bolt","tokens":7}`}, cli.ExitGood)
	showHeld := words{"meter", "show", "tokens", "--where=customer=bolt", "--held", "--output=csv"}
	want("", showHeld, cli.ExitGood, "use --empty --where customer=VALUE --at now")
	want("", append(showHeld, "--empty", "--at=now"), cli.ExitGood, ",bolt,0,0,7\n")
	want("", words{"meter", "forget", "tokens", "--where=customer=acme", "--yes", "--wait", "--json"}, cli.ExitGood, `{"forgotten":1,"pending":[]}`)
	want("", words{"meter", "show", "tokens"}, cli.ExitGood, "no such rows")
}

func TestABalanceOnTheCommandLine(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create wallet -t usage --by customer --grants grant", cli.ExitUsage, "is required with grants")
	want("meter create wallet -t usage --sum usd --by customer --grants grant", cli.ExitGood, "is ready")
	want(`publish -t grant {"customer":"acme","usd":1000}`, cli.ExitFailed, `needs the field "expires"`)
	want(`publish -t grant {"customer":"acme","usd":1000,"expires":"9999-01-01T10:30:00+01:00"}`, cli.ExitGood)
	want(`publish -t usage --limit wallet=0 {"customer":"acme","usd":1001}`, cli.ExitFailed, "a balance of 1000", "refused, balance wallet=1000")
	want(`publish -t usage --limit wallet=5 {"customer":"acme","usd":1001}`, cli.ExitGood)
	want("meter", cli.ExitGood, "paid from grant")
	want("meter show wallet --where customer=acme", cli.ExitGood, `customer  count  sum(usd)  balance  credit
acme          1     1,001        0      -1

starts (UTC)  expires              valid  granted   used  left  overage
-             9999-01-01 09:30:00  yes      1,000  1,000     0        1
`)
	require.Equal(t, "customer,count,sum(usd),balance,credit\nacme,1,1001,0,-1\n", want("meter show wallet --where customer=acme -o csv", cli.ExitGood))
	want("meter show wallet --where customer=acme -o json", cli.ExitGood, `"credit":"-1","allowances":[{"expires":`)
	want("erase -t usage --where customer=acme --meters --yes", cli.ExitUsage, "wallet counts usage, grant")
	want("erase -t grant --where customer=acme --dry-run", cli.ExitGood, "wallet")
	want("erase --where customer=acme --meters --dry-run", cli.ExitGood, "9999-01-01", "2 events and 1 row in 1 meter")
	want("meter remove wallet --yes", cli.ExitGood, "all its balances are gone")
}

func TestAPeriodsUsageOnTheCommandLine(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	const show = "meter show wallet --where customer=acme --usage"
	want("meter create wallet -t usage --sum usd --by customer --grants grant", cli.ExitGood)
	want(`publish -t grant {"customer":"acme","usd":5,"expires":"2026-02-01T00:00:00Z"}`, cli.ExitGood)
	want(`publish -t usage --timestamp 2026-01-20 {"customer":"acme","usd":8}`, cli.ExitGood)
	want(`publish -t grant {"customer":"acme","usd":20,"starts":"2026-01-15T00:00:00Z","expires":"2026-02-15T00:00:00Z"}`, cli.ExitGood)
	want(`publish -t usage --timestamp 2026-01-21 {"customer":"acme","usd":2}`, cli.ExitGood)
	want(show, cli.ExitGood, "may belong to its period", `
starts (UTC)  expires     usage  by others  by credit  unassigned
-             2026-02-01     10          2          3           0
2026-01-15    2026-02-15      2          0          0           8
`)
	want(show+" -o json", cli.ExitGood, `"usage":{"total":"10",`)
	want(show+" -o csv", cli.ExitUsage, "use --output json")
	want("meter show wallet --usage", cli.ExitUsage, "select it with --where customer=VALUE")
}
