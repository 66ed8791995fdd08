package acceptance

import (
	"encoding/json"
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
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm/query"
)

// newReader returns a user whose node has three events of usage.
func newReader(t *testing.T) apiUser {
	t.Helper()
	u := newAPIUser(t)
	for i, customer := range []string{"acme", "test", "a,b"} {
		u.publish(200, "usage", fmt.Sprint(i), `{"customer":"`+customer+`","status":200,"tokens":5,"tags":["eu"]}`)
	}
	return u
}

func (u apiUser) get(status int, path string, headers ...string) string {
	u.t.Helper()
	return u.send(status, "GET "+path, "", headers...)
}

func whereParameter(condition string) string { return "where=" + url.QueryEscape(condition) }

// pinned returns the parameters that make a total of the first events a permalink.
func (u apiUser) pinned(events, expected int) string {
	u.t.Helper()
	var totals struct{ Log string }
	require.NoError(u.t, json.Unmarshal([]byte(u.get(200, "/aggregate")), &totals))
	return fmt.Sprintf("&log=%s&before=%d&expect=%d", totals.Log, events+1, expected)
}

const liveStream = "Accept: text/event-stream"

func TestAConditionFromAnotherLanguageIsRejected(t *testing.T) {
	t.Parallel()
	u := newReader(t)
	u.run(createWalletWithRefunds+" --yes", cli.ExitGood)
	for _, selection := range []string{
		whereParameter("customer!='test'"), whereParameter("a=1 AND b=2"), whereParameter("customer=a,b"), "where=ms<10&where=ms>500",
		"since=3600", "since=2025-10-02&until=2025-10-01", "topic=usag*", "topic=usag%25",
	} {
		u.get(400, "/events?"+selection)
		u.get(400, "/events?"+selection, liveStream)
		u.get(400, "/aggregate?"+selection)
	}
	for _, read := range []string{"totals", "statement", "history"} {
		assert.Contains(t, u.get(400, "/meters/wallet/"+read+"?"+whereParameter("customer='acme'")), "the quotes are part of the value")
		u.get(200, "/meters/wallet/"+read+"?"+whereParameter(`customer="'acme'"`))
	}
	u.run("events --where customer!='test'", cli.ExitUsage, `write customer!="test"`)
	u.run("aggregate --since 3600", cli.ExitUsage, "3600s")

	u.publish(200, "a*", "1", "{}")
	for selection, count := range map[string]int{
		whereParameter(`customer="a,b"`): 1, "where=customer=nobody": 0, "topic=a*": 1, "topic=usgae": 0, "topic=10%25": 0, "topics=usag*": 3,
		"since=0": 4, "since=1970-01-01T01:00:00Z": 4, "since=2025-10-01&until=2025-10-01": 0, "zone=EST": 4,
		"where=tokens>=5&where=tokens<5": 0,
	} {
		assert.Equal(t, count, strings.Count(u.get(200, "/events?"+selection), `"event_id"`), selection)
		assert.Contains(t, u.get(200, "/aggregate?"+selection), fmt.Sprintf(`"count":%d,`, count), selection)
	}
	u.get(200, "/aggregate?"+whereParameter("customer!='test'")+u.pinned(3, 3))
	u.run("aggregate --permalink ?"+whereParameter("customer!='test'")+u.pinned(3, 3), cli.ExitGood)
	u.get(200, "/events?since=now&until=2025-11-01", liveStream, "Last-Event-ID: 1")
}

func TestAMisspelledFieldGetsNoTotal(t *testing.T) {
	t.Parallel()
	u := newReader(t)
	for _, mistake := range []string{"sum=tokns", "by=custmer", "max=$.tokens", "where=staus=200", "where=staus!=500", "where=tags=eu"} {
		u.get(400, "/aggregate?"+mistake)
		assert.Contains(t, u.get(200, "/aggregate?after=1&"+mistake), `"doubtful"`, "a read that continues only gets a warning")
	}
	u.run("aggregate --sum tokns", cli.ExitFailed, `did you mean "tokens"?`, `write "tokns"`)
	for _, condition := range []string{"staus!=500", "tags!=eu"} {
		list := "/events?" + whereParameter(condition)
		u.get(400, list)
		u.get(400, list, liveStream)
		u.get(200, list+"&after=1")
		u.get(200, list, liveStream, "Last-Event-ID: 1")
	}
	for _, right := range []string{
		"/aggregate?sum=/payload/tokns", "/aggregate?" + whereParameter(`"staus"!=500`), "/aggregate?sum=weight&where=!error",
		"/aggregate?sum=tokens&where=customer=Acme", "/aggregate?topic=new&sum=tokns", "/aggregate?sum=tokns" + u.pinned(3, 3),
		"/events?where=staus=500", "/events?where=!flags[]",
	} {
		u.get(200, right)
	}
	u.publish(200, "usage", "odd", `{"customer":["acme"],"count(*)":1}`)
	u.get(200, "/aggregate?sum=count(*)&where=customer=nobody")
	assert.Contains(t, u.get(200, "/aggregate?where=customer=acme"), `"count":1,`, "one stray list blocks no total")
}

func TestAMisspelledFieldGetsNoMeter(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	const early = "meter create early -t usage --sum tokns"
	u.run(early, cli.ExitGood)
	u.run("meter create wallet -t usage --sum tokens --by customer --grants grant --where !staus", cli.ExitGood)
	u.publish(200, "usage", "1", `{"customer":"acme","status":200,"tokens":5}`)
	u.run(early, cli.ExitGood)
	for _, mistake := range []string{"--sum tokns", "--by custmer", "--max tokns", "--where staus<400"} {
		u.run("meter create new -t usage "+mistake, cli.ExitUsage, "did you mean")
	}
	u.send(422, "PUT /meters/new", `{"topics":["usage"],"sum":"tokns"}`)
	u.send(422, "PATCH /meters/wallet", `{"where":["!staus","staus<400"]}`)
	u.run("meter change wallet --where !staus --where staus<400 --dry-run", cli.ExitUsage, `did you mean "status"?`)
	u.run("meter change wallet --where !staus --where status<400", cli.ExitGood)
	u.run("meter create pointer -t usage --sum /payload/tokns --by region", cli.ExitGood)
	u.run("meter create renamed -t usage --sum token --alias token=tokens", cli.ExitGood)

	file := filepath.Join(t.TempDir(), "oncelog.toml")
	require.NoError(t, os.WriteFile(file, []byte("[meter.a]\ntopic = [\"usage\"]\n[meter.b]\ntopic = [\"usage\"]\nsum = \"tokns\"\n"), 0o600))
	u.run("apply "+file, cli.ExitFailed, `did you mean "tokens"?`)
	u.get(404, "/meters/a")
}

func TestAMisspelledFieldGetsNoColumn(t *testing.T) {
	t.Parallel()
	u := newReader(t)
	dir := t.TempDir()
	export := "export --format parquet -t usage --dir " + dir
	u.run(export+" --column tokns:decimal", cli.ExitFailed, `did you mean "tokens"?`, `write tokns="tokns"`)
	files, err := filepath.Glob(filepath.Join(dir, "*", "*.parquet"))
	require.NoError(t, err)
	require.Empty(t, files)
	u.run(export+" --column tokens:decimal --column weights", cli.ExitGood, "Exported 3 events")
	u.publish(200, "usage", "next", `{"tokens":1,"weight":2}`)
	u.run(export+" --column tokens:decimal --column weights", cli.ExitGood, "Exported 1 event")
}

func TestAnExportContinuesWithItsConditionInQuotes(t *testing.T) {
	t.Parallel()
	u := newReader(t)
	dir := t.TempDir()
	export := "export --dir " + dir + ` --where customer="a,b"`
	u.run(export, cli.ExitGood, "Exported 1 event")
	// Earlier versions accepted and recorded the condition without its quotes.
	file := filepath.Join(dir, ".oncelog-export.state")
	state, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Contains(t, string(state), `\"a,b\"`)
	require.NoError(t, os.WriteFile(file, []byte(strings.Replace(string(state), `\"a,b\"`, "a,b", 1)), 0o600))
	u.publish(200, "usage", "next", `{"customer":"a,b"}`)
	u.run(export, cli.ExitGood, "Exported 1 event")
}

func TestASumLeavesOutNoAmount(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	for i, price := range []string{`10`, `"0.50"`, `null`, `""`, `"12,50"`, `"$3"`} {
		u.publish(200, "order", fmt.Sprint(i+1), `{"price":`+price+`}`)
	}
	u.publish(200, "order", "7", `{}`)
	for _, format := range []string{"json", "csv"} {
		problem := u.get(400, "/aggregate?sum=price&format="+format)
		assert.Contains(t, problem, "2 of the selected events, first at position 5")
		assert.Contains(t, problem, `(topic \"order\", event_id \"5\")`)
		assert.NotContains(t, problem, "12,50")
	}
	u.run("aggregate --sum price", cli.ExitFailed, "--skip-invalid")
	assert.Contains(t, u.get(200, "/aggregate?sum=price&where=event_id!=5&where=event_id!=6"), `"price":"10.5"`)
	assert.Contains(t, u.get(200, "/aggregate?sum=price"+u.pinned(7, 7)), `"price":"10.5"`)
	u.get(200, "/aggregate?avg=price&max=price")
	u.run("meter create orders -t order --sum price", cli.ExitGood)

	var totals struct{ Permalink string }
	require.NoError(t, json.Unmarshal([]byte(u.get(200, "/aggregate?sum=price&skip_invalid=true")), &totals))
	u.run("aggregate --permalink "+totals.Permalink, cli.ExitGood, "10.5")
	u.run("aggregate --sum price --skip-invalid", cli.ExitGood, "10.5", "skipped 5 events")
}

func TestTheManualsSchemaOnlyAcceptsPricesThatASumTakes(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../../docs/billing.md")
	require.NoError(t, err)
	price := regexp.MustCompile("`(\\{\"type\": \"string\", \"pattern\": .*?)`").FindSubmatch(page)
	require.NotNil(t, price)
	var schema struct{ Pattern string }
	require.NoError(t, json.Unmarshal(price[1], &schema))
	pattern := regexp.MustCompile(schema.Pattern)
	for _, usual := range []string{"0", "-12.50", "1e-7", "0.30000000000000004"} {
		assert.Regexp(t, pattern, usual)
	}
	for digits := 1; digits <= 50; digits++ {
		nines := strings.Repeat("9", digits)
		for _, text := range []string{nines, "0." + nines, "0." + nines + "e-9", nines + "e-9", fmt.Sprint("1e-", digits)} {
			assert.True(t, query.IsNumeric(text) || !pattern.MatchString(text), text)
		}
	}
}

func TestAnInvoiceAfterRetentionIsRejected(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	u := newAPIUser(t)
	u.run(createWalletWithRefunds, cli.ExitGood)
	for _, day := range []string{"2025-11-05", "2025-11-20", "2025-12-05"} {
		u.run("publish -t usage --timestamp "+day+" "+acmeUsesOne, cli.ExitGood)
	}
	for _, day := range []string{"2099-01-01", "2025-12-06"} {
		u.run("publish -t skewed --timestamp "+day+" {}", cli.ExitGood)
	}
	u.send(200, "PUT /retention", `{"topic":"usage","max_events":2}`)
	u.send(200, "PUT /retention", `{"topic":"skewed","max_events":1}`)
	await(t, cli.ExitGood, `"removed":2,`, "aggregate", "--json", "--targets", u.url)

	const november = "/aggregate?topic=usage&sum=usd&since=2025-11-01&until=2025-12-01"
	assert.Contains(t, u.get(410, november), `"first_id":2`)
	u.run("aggregate usage --since 2025-11-01", cli.ExitFailed, `"usage" is only complete from 2025-11-05T00:00:01Z on`, "add --partial")
	for _, path := range []string{
		november + "&whole=2", november + "&whole=999999999999", november + "&partial=true", november + "&window=day&partial=true",
		"/aggregate?topic=usage", "/aggregate?topic=skewed&since=2025-12-01",
	} {
		assert.Contains(t, u.get(200, path), `"code":"removed"`, path)
	}
	assert.Contains(t, u.get(200, "/aggregate?topic=usage&since=2025-11-06"), `"warnings":[]`)
	u.get(200, november+u.pinned(5, 1))
	u.run("publish -t other {}", cli.ExitGood)
	u.run("erase 5 --yes", cli.ExitGood)
	u.get(200, "/aggregate?topic=skewed&since=now")

	const period = " -t usage --since 2025-11-01 --until 2025-12-01"
	u.run("events --output csv"+period, cli.ExitFailed, "add --partial")
	u.run("events --partial"+period, cli.ExitGood, "2025-11-20")
	u.run("events -t usage --since 2025-11-01", cli.ExitGood, "2025-11-20")
	u.run("erase --dry-run"+period, cli.ExitGood, "1 event")
	u.run("aggregate usage --window month", cli.ExitGood, "warning: the totals begin at 2025-12-01T00:00:00Z")
	u.run("aggregate --window month --partial"+period, cli.ExitGood, "2025-11")

	u.run("meter create monthly -t usage --by customer --window month", cli.ExitGood)
	u.run("meter show monthly --at 2025-11-15", cli.ExitFailed, "only complete from 2025-12-01", "--partial")
	u.run("meter show monthly --partial", cli.ExitGood, "2025-11")
	u.run("meter forget monthly --where customer=acme --dry-run", cli.ExitGood, "2025-11")

	u.send(201, "PUT /consumers/mailer", `{"topics":["usage"]}`)
	u.run("consumers seek mailer 2025-11-02T00:00:00Z", cli.ExitFailed, "add --partial")
	u.run("consumers seek mailer 2025-11-02T00:00:00Z --partial", cli.ExitGood, "continues after event 1")
	u.run("consumers seek mailer 2025-11-06T00:00:00Z", cli.ExitGood, "continues after event 1")

	for _, selection := range []string{period, " -t usage --since 2025-11-01", " -t usage --where customer=acme"} {
		u.run("refund --yes"+selection, cli.ExitFailed, "nothing was refunded", "add --partial")
	}
	u.run("refund -t usage --since 2025-12-01 --yes", cli.ExitGood, "refunded 1 charge")
	u.run("refund --partial --yes"+period, cli.ExitGood, "refunded 1 charge")
}

// The search for manual refunds lists periods of its own, which may have lost other events.
func TestARefundLooksForManualRefundsAfterRetention(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	u := newAPIUser(t)
	u.run(createWalletWithRefunds, cli.ExitGood)
	for _, id := range []string{"removed", "r1", "r2"} {
		u.publish(200, "usage", id, acmeUsesOne)
	}
	u.publish(200, "refund", "removed", `{"customer":"other","usd":-1}`)
	u.publish(200, "refund", "by-hand", `{"customer":"acme","usd":-1}`)
	u.send(200, "PUT /retention", `{"topic":"refund","max_events":1}`)
	u.send(200, "PUT /retention", `{"topic":"usage","max_events":2}`)
	await(t, cli.ExitGood, `"removed":2,`, "aggregate", "--json", "--targets", u.url)
	u.run("refund -t usage --since 2025-10-01 --partial --yes", cli.ExitUsage, `"by-hand"`, "may be paid back twice")
	u.run("refund -t usage --since 2025-10-01 --partial --where event_id!=r1 --yes", cli.ExitGood, "refunded 1 charge")
}

func TestATotalOfAMonthWithoutItsLastDayIsRejected(t *testing.T) {
	t.Parallel()
	u := newReader(t)
	u.run("meter create daily -t usage --window day", cli.ExitGood)
	for _, read := range []string{"/aggregate?zone=Asia/Tokyo&", "/meters/daily/totals?"} {
		assert.Contains(t, u.get(400, read+"since=2025-10-01&until=2025-10-31"), "write 2025-11-01")
	}
	for _, read := range []string{"aggregate", "meter show daily"} {
		u.run(read+" --since 2025-10-01 --until 2025-10-31", cli.ExitUsage, "write 2025-11-01")
		u.run(read+" --since 2099-10-01 --until 2099-10-31", cli.ExitUsage, "write 2099-11-01")
		for _, right := range []string{
			" --since 2025-10-01 --until 2025-11-01", " --since 2025-10-01 --until 2025-10-31T00:00:00Z",
			" --since 2025-10-02 --until 2025-10-31",
		} {
			assert.NotContains(t, u.run(read+right, cli.ExitGood), "warning")
		}
	}
}
