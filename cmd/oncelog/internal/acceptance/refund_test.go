package acceptance

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestRefund(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create wallet -t usage,refund --sum usd --by customer --grants grant", cli.ExitGood)
	want("meter create quota -t usage,refund --sum tokens --by customer", cli.ExitGood)
	use := func(id, members string) {
		want("publish -t usage --timestamp 2026-12-20 --event-id "+id+` {"customer":"acme",`+members+"}", cli.ExitGood)
	}
	use("good", `"status":200,"usd":100,"region":"eu"`)
	use("r1", `"status":500,"usd":0.1,"tokens":1000`)
	use("r2", `"status":500,"usd":0.2`)
	use("free", `"status":500,"usd":0`)
	use("r3", `"status":500,"usd":7`)
	use("r3/cancel", `"status":500,"usd":-7`)

	const failures = "refund -t usage --where status!=200"
	want("refund -t usage --yes", cli.ExitUsage, "at least one more flag")
	want("refund -t usage --after 0 --yes", cli.ExitUsage, "at least one more flag")
	want("refund --where status=500 --yes", cli.ExitUsage, "--topic")
	want("refund -t usage --since 2026-12-01 status=500 --yes", cli.ExitUsage)
	want("refund -t usage --where status!= --yes", cli.ExitUsage, "must not be empty")
	want("refund -t usage --where status!=200,201 --yes", cli.ExitUsage, "nothing was refunded")
	want("refund -t usage,usgae --where status=500 --yes", cli.ExitUsage, "nothing was refunded")
	want("refund -t usage --yes --where staus!=200", cli.ExitUsage, "nothing was refunded", `did you mean "status"?`)
	for _, condition := range []string{`"staus"!=200`, "staus=500", "!/payload/staus", `"a=b"!=1`, "tags[]!=a", "region!=eu"} {
		want("refund -t usage --yes --where "+condition, cli.ExitUsage, "no selected event has the field")
	}
	want(failures+" --yes --since 2026-12-21T09:00Z --until 2026-12-21T10:00Z", cli.ExitGood, "refunded 0 charges")
	want(failures+" --yes --to usage", cli.ExitUsage, "a topic of their own")
	want(failures+" --yes --to refunds", cli.ExitFailed, "event 2: ", "no meter with a sum has both")
	want(failures, cli.ExitUsage, "This refunds 2 charges", "--yes")
	want(failures+" --where !region --yes --dry-run", cli.ExitGood,
		"2 charges to refund, 1 already refunded; 2 events charged nothing\nmeter   total\nquota   1000\nwallet  0.3\nwould refund 2 charges")
	want("refund -t usage --after 5 --yes", cli.ExitGood, "refunded 0 charges")
	require.NotContains(t, want("topics", cli.ExitGood), "refund")

	want("refund -t usage --event-id r0 --yes", cli.ExitFailed, `no selected event has the event_id "r0"`)
	want("refund -t usage --event-id r1 --yes", cli.ExitGood, "refunded 1 charge")
	require.JSONEq(t, `{"dry_run":false,"charges":1,"amounts":{"wallet":"0.2"},"already_refunded":2,"skipped":2,"failed":[]}`,
		want(failures+" --yes --json", cli.ExitGood))
	want(failures+" -t refund", cli.ExitGood, "3 already refunded", "refunded 0 charges")

	use("r4", `"status":500,"usd":4`)
	use("r5", `"status":500,"usd":5`)
	use("r5/cancel", `"status":500,"usd":-1`)
	use("incident/cancel", `"status":500,"usd":-2,"corrects":"all"`)
	use("tokens", `"status":500,"usd":1,"tokens":-5,"corrects":"all"`)
	want(failures+" --yes", cli.ExitUsage, `event 12 ("incident/cancel") is negative`)
	want(failures+" --yes --where event_id!=incident/cancel", cli.ExitUsage, `event 13 ("tokens") is negative`)
	want(failures+" --yes --where !corrects", cli.ExitFailed, "refunded 1 charge", "event 10: in the meter wallet", "1 event can't be")
	want("meter show wallet --output csv", cli.ExitGood, "acme,14,103,")
}

func TestRefundGuidesASecondProductToItsOwnTopic(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create wallet -t usage,refund --sum usd --by customer --grants grant", cli.ExitGood)
	want("meter create quota -t usage --sum tokens --by customer --grants pack", cli.ExitGood)
	want("meter create sms -t sms --sum usd --by customer --grants bundle", cli.ExitGood)
	want(`publish -t usage --event-id r1 {"customer":"acme","usd":5,"tokens":7}`, cli.ExitGood)
	want(`publish -t sms --event-id s1 {"customer":"acme","usd":1}`, cli.ExitGood)
	want("refund -t sms --event-id s1 --yes", cli.ExitFailed, "--to")

	want("meter change sms -t sms,refund,sms-refund", cli.ExitGood)
	want("refund -t usage --event-id r1 --yes", cli.ExitFailed, "the balance quota would keep the charge")
	want("refund -t usage --event-id r1 --yes --to refund", cli.ExitFailed, "topic!=refund")
	want("meter change sms --where topic!=refund", cli.ExitGood)
	want("refund -t usage --event-id r1 --yes --to refund", cli.ExitGood, "refunded 1 charge")
	want("refund -t sms --event-id s1 --to sms-refund --yes", cli.ExitGood, "refunded 1 charge")
}

func TestRefundAChargeWithANegativeMargin(t *testing.T) {
	t.Parallel()
	want := commandsAtNewNode(t)
	want("meter create bill -t usage,refund --sum usd", cli.ExitGood)
	want("meter create margin -t usage,refund --sum margin", cli.ExitGood)
	want(`publish -t usage --event-id loss {"usd":5,"margin":-1}`, cli.ExitGood)
	want(`publish -t usage --event-id correction {"usd":-1}`, cli.ExitGood)
	want("refund -t usage --where usd=5 --yes", cli.ExitUsage, "is negative", "--event-id")
	want("refund -t usage --event-id loss --yes", cli.ExitGood, "refunded 1 charge")
	want("refund -t usage --where usd=5 --yes", cli.ExitGood, "1 already refunded")
	want("refund -t usage --event-id correction --yes", cli.ExitUsage, "is negative")
}

func TestRefundStopsAtRemovedCharges(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	c := clustertest.Start(t, clustertest.WithNodes(1), clustertest.WithClock(time.Date(2030, 1, 15, 0, 0, 0, 0, time.UTC)))
	run := func(line string) result {
		got := do(t, "", append(strings.Fields(line), "--targets", c.URLs()[0])...)
		require.Equal(t, cli.ExitGood, got.status, got.err)
		return got
	}
	run("meter create bill -t usage,refund --sum usd")
	require.NoError(t, c.Client().SetRetention(t.Context(), oncelog.RetentionRule{Topic: "usage", MaxAge: time.Hour}))
	run(`publish -t usage --timestamp 2030-01-15 {"usd":1}`)
	c.Advance(48 * time.Hour)
	run(`publish -t usage --timestamp 2030-01-17 --event-id kept {"usd":1}`)
	stopped := do(t, "", "refund", "-t", "usage", "--since", "2030-01-15", "--dry-run", "--targets", c.URLs()[0])
	require.Equal(t, cli.ExitFailed, stopped.status)
	require.Contains(t, stopped.err, "add --partial")
	require.Empty(t, run("refund -t usage --since 2030-01-15 --partial --dry-run").err)
	require.Empty(t, run("refund -t usage --since 2030-01-17 --dry-run").err)
	require.Empty(t, run("refund -t usage --event-id kept --dry-run").err)
}

func TestRemovedEventsThatWereDatedAheadStillGetAWarning(t *testing.T) {
	testenv.SkipShort(t)
	t.Parallel()
	c := clustertest.Start(t, clustertest.WithNodes(1), clustertest.WithClock(time.Date(2030, 1, 15, 0, 0, 0, 0, time.UTC)))
	run := commandsAt(t, c.URLs()[0])
	require.NoError(t, c.Client().SetRetention(t.Context(), oncelog.RetentionRule{Topic: "usage", MaxAge: time.Hour}))
	run(`publish -t usage --timestamp 2030-01-15T06:00:00Z {"usd":1}`)
	c.Advance(48 * time.Hour)
	run(`publish -t usage --timestamp 2030-01-15T06:00:00Z {"usd":2}`)
	run("meter create bill -t usage,refund --sum usd --window day --yes")
	require.Contains(t, run("meter show bill --at 2030-01-15").err, "only complete from")
	require.Regexp(t, "warning: .*retention", run("refund -t usage --since 2030-01-15T05:00:00Z --until 2030-01-16 --dry-run").err)
}
