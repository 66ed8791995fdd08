package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMeterCommands(t *testing.T) {
	t.Parallel()
	node := startCommand(t, serveArgs(t.TempDir())...)
	target := "--targets=" + node.err.find(t, `n1 serves (http://[0-9.:]+);`)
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
	want("", words{"publish", "-t", "usage", march, `{"customer":"acme","tokens":1200}`}, exitGood)
	want("", words{"meter"}, exitGood, "There are no meters")
	for _, flags := range []words{
		{},
		{"--topic="},
		{"-t=usage", "--sum="},
		{"-t=usage", "--window=5m"},
		{"-t=usage", "--zone=Mars"},
		{"-t=usage", "--where=plan~pro"},
		{"-t=usage", "--where=customer!='test'"},
	} {
		want("", append(words{"meter", "create", "tokens"}, flags...), exitUsage)
	}
	create := words{"meter", "create", "tokens", "-t=usage", "--sum=tokens", "--by=customer", "--window=month", "--zone=Europe/Berlin"}
	want("", create, exitGood, "the meter tokens is ready")
	want("", append(create, "--json"), exitGood, `"ready":true`)
	want("", words{"meter", "create", "tokens", "-t=usage"}, exitFailed, "another definition")
	want("", words{"meter", "create", "daily", "-t=usage", "--window=1d", "--json"}, exitGood, `"window":"day"`)
	want("", words{"meter", "show", "daily", "--window=1w", "--since=2026-03-23", "--empty"}, exitGood,
		"week        count\n2026-03-23      0\n2026-03-30      1\n2026-04-06      0\n")
	want("", words{"meter", "show", "daily", "--window=6h"}, exitFailed, "shorter than the meter's own window")
	want("", words{"meter", "remove", "daily"}, exitGood)
	want("", words{"meter", "create", "typo", "-t=usage", "--by=custmer"}, exitGood, "warning", "customer")
	want("", words{"meter", "remove", "typo"}, exitGood, "the meter typo is removed")

	const event = `{"topic":"usage","timestamp":"2026-04-02","source":"s","payload":{"customer":"acme","tokens":500},"limits":{"tokens":2000}`
	want(event+`,"event_id":"a"}`+"\n"+event+`,"event_id":"b"}`+"\n", words{"publish", "-"}, exitFailed,
		"stored, tokens=1700", "stored 1, duplicates 0, conflicts 0, refused 1", "line 2: over the limit: tokens is at 1700")
	want(`{"id":"c","customer":"acme","tokens":500}`, words{"publish", "-", "-t=usage", march, "--event-id-from=id", "--limit=tokens=2000", "--json"},
		exitFailed, `{"status":"refused","topic":"usage","event_id":"c","meter":"tokens","totals":{"tokens":"1700"},"left":{"tokens":"300"},"resets":"2026-04-30T22:00:00Z"}`)
	for _, limit := range []string{"", "tokens", "tokens=", "tokens=1,000", "tokens=1,tokens=2"} {
		want("", words{"publish", "-t=usage", "--limit=" + limit, "{}"}, exitUsage, "--limit")
	}
	want("", words{"publish", "-", "--limit=tokens=5"}, exitUsage, "--limit needs --topic")
	want("", words{"publish", "-t=usage", "--limit=tokns=5", "{}"}, exitFailed, "names no meter")

	want("", words{"meter"}, exitGood, "tokens  ready     1        2  tokens in usage by customer per month (Europe/Berlin)")
	want("", words{"meter", "show", "tokens", "--since=2026-04-01"}, exitGood, "2026-04  acme          2        1,700")
	want("", words{"meter", "show", "tokens", "--at=2026-04-15", "--output=csv"}, exitGood, "2026-04-01T00:00:00+02:00,acme,2,1700")
	want("", words{"meter", "show", "tokens", "--where=customer=bolt"}, exitGood, "no such rows")
	want("", words{"meter", "show", "tokens", "--since=2026-04-02"}, exitFailed, "2026-05-01T00:00:00+02:00")
	want("", words{"erase", "1", "--dry-run"}, exitGood, "oncelog meter forget tokens --where customer=VALUE")

	for _, flags := range []words{{"--yes"}, {"--yes", "--where=customer="}, {"--yes", "--where=customer='acme'"}, {"--where=customer=acme"}} {
		want("", append(words{"meter", "forget", "tokens"}, flags...), exitUsage)
	}
	want("", words{"meter", "forget", "tokens", "--where=customer=acme", "--dry-run"}, exitGood, "would forget 1 row",
		"for customer=acme, and free what holds reserve")
	want("", words{"hold", "-t=usage", "--event-id=h", "--limit=tokens=9", `{"customer":"bolt","tokens":7}`}, exitGood)
	showHeld := words{"meter", "show", "tokens", "--where=customer=bolt", "--held", "--output=csv"}
	want("", showHeld, exitGood, "use --empty --where customer=VALUE --at now")
	want("", append(showHeld, "--empty", "--at=now"), exitGood, ",bolt,0,0,7\n")
	want("", words{"meter", "forget", "tokens", "--where=customer=acme", "--yes", "--wait", "--json"}, exitGood, `{"forgotten":1,"pending":[]}`)
	want("", words{"meter", "show", "tokens"}, exitGood, "no such rows")
}

func TestABalanceOnTheCommandLine(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create wallet -t usage --by customer --grants grant", exitUsage, "is required with grants")
	want("meter create wallet -t usage --sum usd --by customer --grants grant", exitGood, "is ready")
	want(`publish -t grant {"customer":"acme","usd":1000}`, exitFailed, `needs the field "expires"`)
	want(`publish -t grant {"customer":"acme","usd":1000,"expires":"9999-01-01T10:30:00+01:00"}`, exitGood)
	want(`publish -t usage --limit wallet=0 {"customer":"acme","usd":1001}`, exitFailed, "a balance of 1000", "refused, balance wallet=1000")
	want(`publish -t usage --limit wallet=5 {"customer":"acme","usd":1001}`, exitGood)
	want("meter", exitGood, "paid from grant")
	want("meter show wallet --where customer=acme", exitGood, `customer  count  sum(usd)  balance  credit
acme          1     1,001        0      -1

starts (UTC)  expires              valid  granted   used  left  overage
-             9999-01-01 09:30:00  yes      1,000  1,000     0        1
`)
	require.Equal(t, "customer,count,sum(usd),balance,credit\nacme,1,1001,0,-1\n", want("meter show wallet --where customer=acme -o csv", exitGood))
	want("meter show wallet --where customer=acme -o json", exitGood, `"credit":"-1","allowances":[{"expires":`)
	want("erase -t usage --where customer=acme --meters --yes", exitUsage, "wallet counts usage, grant")
	want("erase -t grant --where customer=acme --dry-run", exitGood, "wallet")
	want("erase --where customer=acme --meters --dry-run", exitGood, "9999-01-01", "2 events and 1 row in 1 meter")
	want("meter remove wallet", exitGood, "all its balances are gone")
}
