package acceptance

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/cli"
	"github.com/oncelog/oncelog/node/security"
)

// apiUser sends commands and plain requests to one node.
type apiUser struct {
	t   *testing.T
	url string
}

func newAPIUser(t *testing.T) apiUser {
	t.Helper()
	url, _ := startNode(t)
	return apiUser{t, url}
}

// run runs a command, checks its exit status and that it prints each of the parts, and returns all that it prints.
func (u apiUser) run(line string, status int, parts ...string) string {
	u.t.Helper()
	got := do(u.t, "", append(strings.Fields(line), "--targets="+u.url)...)
	assert.Equal(u.t, status, got.status, "%s: %s", line, got.err)
	for _, part := range parts {
		assert.Contains(u.t, got.out+got.err, part, line)
	}
	return got.out + got.err
}

// send checks the status of a response, and returns its body. A request such as "GET /stats" may be followed by
// headers such as "Prefer: urgent".
func (u apiUser) send(status int, request, body string, headers ...string) string {
	u.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(u.t.Context(), method, u.url+path, strings.NewReader(body))
	require.NoError(u.t, err)
	r.Header.Set("Content-Type", "application/json")
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	res, err := http.DefaultClient.Do(r)
	require.NoError(u.t, err)
	defer func() { _ = res.Body.Close() }()
	assert.Equal(u.t, status, res.StatusCode, "%s %s", request, body)
	if res.Header.Get("Content-Type") == "text/event-stream" {
		return "" // It wouldn't end.
	}
	text, err := io.ReadAll(res.Body)
	require.NoError(u.t, err)
	return string(text)
}

func (u apiUser) publish(status int, topic, id, payload string, headers ...string) string {
	u.t.Helper()
	return u.send(status, "POST /publish", eventLine(topic, id, payload), headers...)
}

func eventLine(topic, id, payload string) string {
	return fmt.Sprintf(`{"topic":%q,"event_id":%q,"timestamp":"2025-10-05T00:00:00Z","source":"test","payload":%s}`, topic, id, payload)
}

const (
	createWalletWithRefunds = "meter create wallet -t usage,refund --sum usd --by customer --grants grant"
	acmeUsesOne             = `{"customer":"acme","usd":1}`
)

func TestUsageThatABalanceCantCountIsRejected(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	u.publish(200, "usage", "old", `{"usd":"2,50"}`)
	u.run(createWalletWithRefunds+" --yes", cli.ExitGood)
	for id, c := range map[string]struct{ payload, says string }{
		"comma":       {`{"customer":"acme","usd":"2,50"}`, `needs a number in the field \"usd\"`},
		"no amount":   {`{"customer":"acme"}`, `needs a number in the field \"usd\"`},
		"no customer": {`{"customer":null,"usd":1}`, `needs the field \"customer\"`},
	} {
		assert.Contains(t, u.publish(422, "usage", id, c.payload), c.says)
		u.publish(422, "usage", id, c.payload, "Prefer: respond-async")
		assert.Contains(t, u.publish(200, "usage", id, acmeUsesOne), `"status":"stored"`)
	}
	assert.Contains(t, u.publish(200, "usage", "old", `{"usd":"2,50"}`), `"status":"duplicate"`)
	u.run("meter show wallet --output csv", cli.ExitGood, "acme,3,3,0,-3")
	u.run("status", cli.ExitGood, "A meter couldn't count the events")

	lines := eventLine("usage", "l1", `{"usd":1}`) + "\n" + eventLine("usage", "l2", acmeUsesOne) + "\n"
	receipts := u.send(200, "POST /publish/batch", lines, "Content-Type: application/x-ndjson")
	assert.Regexp(t, `"invalid".*\n.*"stored"`, receipts, "one bad line doesn't block the next")
}

func TestUsageOnlyNeedsTheAmountOfOneBalance(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	u.run(createWalletWithRefunds+" --where status!=500 --alias usd=cost", cli.ExitGood)
	u.run("meter create quota -t usage,grant --sum tokens --by customer --grants pack", cli.ExitGood)
	u.run("meter create report -t usage,login --sum ms", cli.ExitGood)
	u.publish(200, "usage", "1", `{"customer":"acme","tokens":5}`)
	u.publish(200, "usage", "2", `{"customer":"acme","tokens":5,"usd":""}`)
	u.publish(200, "usage", "3", `{"customer":"acme","cost":"0.5"}`)
	u.publish(200, "usage", "4", `{"customer":"acme","tokens":5,"usd":"n/a","status":500}`)
	u.publish(200, "login", "5", `{"ms":"slow"}`)
	u.publish(200, "grant", "6", `{"customer":"acme","usd":5,"expires":"never"}`)
	u.publish(422, "usage", "7", `{"customer":"acme","tokens":5,"usd":"2,50"}`)
	u.publish(422, "usage", "8", `{"customer":"acme","tokens":5,"cost":true}`)
}

func TestUsageThatNobodyCanCorrectIsStored(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	u.run(createWalletWithRefunds, cli.ExitGood)
	const odd = `{"customer":"acme","usd":"2,50"}`
	u.publish(200, "usage", "1", odd, "Prefer: handling=lenient")
	assert.Contains(t, u.send(200, "POST /_bulk", `{"index":{"_index":"usage"}}`+"\n"+odd+"\n"), `"errors":false`)
	assert.Contains(t, u.send(200, "GET /meters/wallet", ""), `{"field":"usd","count":2,`)
}

func TestASettlementThatItsMeterCantCountKeepsTheHold(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	u.run("meter create tokens -t usage --sum tokens --by customer", cli.ExitGood)
	u.run("meter create report -t usage --sum ms", cli.ExitGood)
	u.run(`hold -t usage --limit tokens=5000 --event-id r1 --ttl 1h --timestamp 2025-10-05 {"customer":"acme","tokens":4000}`, cli.ExitGood)
	u.publish(200, "usage", "other", `{"customer":"acme"}`)
	assert.Contains(t, u.publish(422, "usage", "r1", `{"customer":"acme","tokns":7}`), "the meter tokens")
	u.publish(422, "usage", "r1", `{"customer":null,"tokens":7}`)
	u.run("meter show tokens --held --output csv", cli.ExitGood, "4000")
	assert.Contains(t, u.publish(200, "usage", "r1", `{"customer":"acme","tokens":7}`), `"stored"`)
	u.run("meter show tokens --held --output csv", cli.ExitGood, "acme,2,7,0")
}

func TestAHoldMayLeaveAnAmountToItsSettlement(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	u.run(createWalletWithRefunds, cli.ExitGood)
	u.run("meter create calls -t usage --by customer", cli.ExitGood)
	u.run(`hold -t usage --limit calls=5 --event-id r1 --timestamp 2025-10-05 {"customer":"acme"}`, cli.ExitGood)
	u.publish(200, "usage", "r1", acmeUsesOne)
}

func TestATokenForUsageCreatesNoCredit(t *testing.T) {
	dir := t.TempDir()
	secret := filepath.Join(dir, "cluster.secret")
	_, err := security.Create(secret)
	require.NoError(t, err)
	t.Setenv(cli.SecretFileVariable, secret)
	node := startCommand(t, append(serveArgs(filepath.Join(dir, "n1")), "--cluster-secret-file", secret)...)
	u := apiUser{t, node.err.Find(t, `n1 serves (https://[0-9.:]+);`)}
	u.run("meter create wallet -t usage,usage.nonrefundable,refund,sms-Refunds --sum usd --by customer --grants grant --alias usd=cost", cli.ExitGood)
	with := func(name, topics string) string {
		file := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(file, []byte(good(t, "", "token", "create", name, "--can=publish,read", "--topic", topics, "--targets", u.url)), 0o600))
		return "publish --timestamp 2025-10-05 --token-file " + file
	}
	gateway, support, billing := with("gateway", "usage*"), with("support", "refund,sms-Refunds"), with("billing", "usage,grant")
	const minus = ` {"customer":"acme","usd":-1000}`
	u.run(gateway+" -t usage --event-id 1"+minus, cli.ExitFailed, "/payload/usd is negative, which would create credit")
	u.run(gateway+` -t usage --event-id 1 {"customer":"acme","usd":1,"cost":"-1"}`, cli.ExitFailed, "/payload/cost is negative")
	u.run(gateway+" -t usage.nonrefundable --event-id 1"+minus, cli.ExitFailed, "would create credit")
	u.run(gateway+" -t usage --event-id 1 "+acmeUsesOne, cli.ExitGood, "stored")
	u.run(billing+" -t usage --event-id 2"+minus, cli.ExitGood, "stored")
	u.run(gateway+" -t usage --event-id 2"+minus, cli.ExitGood, "duplicate")
	u.run(support+" -t refund --event-id 3"+minus, cli.ExitGood, "stored")
	u.run(support+" -t sms-Refunds --event-id 4"+minus, cli.ExitGood, "stored")
	u.run("meter show wallet --output csv", cli.ExitGood, "acme,4,-2999,")
}

func TestAnAllowanceWithAMisspelledStartIsRejected(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	u.run(createWalletWithRefunds, cli.ExitGood)
	grant := func(members string) string { return `{"customer":"acme","usd":5,` + members + `}` }
	const expires = `"expires":"2099-02-01T00:00:00Z",`
	for i, start := range []string{`"start":"2099-01-01T00:00:00Z"`, `"StartDate":"2099-01-01"`, `"starts_at":4070908800`} {
		assert.Contains(t, u.publish(422, "grant", fmt.Sprint(i), grant(expires+start)), `add \"starts\": null`)
		assert.Contains(t, u.publish(200, "grant", fmt.Sprint(i), grant(expires+`"starts":"2099-01-01T00:00:00Z"`)), `"stored"`)
	}
	u.run("meter show wallet --output csv", cli.ExitGood, "acme,0,0,0,0")
	for _, members := range []string{
		expires + `"start":"2099-01-01T00:00:00Z","starts":null`, expires + `"start_balance":500,"starter":"yes"`,
		expires + `"start_date":"2024-03-01"`, expires + `"starting_bytes":1000000000`, expires + `"start_of_next":"2099-02-01"`,
		`"expires":"never","started":"2025-01-01T00:00:00Z"`,
	} {
		u.publish(200, "grant", members, grant(members))
	}
}

func TestARefundThatABalanceWouldMissIsRejected(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	u.run("meter create wallet -t usage --sum usd --by customer --grants grant", cli.ExitGood)
	u.run("meter create quota -t usage,refund --sum tokens --by customer", cli.ExitGood)
	u.publish(200, "usage", "r1", `{"customer":"acme","usd":5,"tokens":7}`)
	u.publish(200, "usage", "r2", `{"customer":"acme","usd":2,"tokens":7}`)
	u.publish(200, "usage", "r3", `{"customer":"acme","usd":1}`)
	for _, id := range []string{"r1", "r3"} {
		assert.Contains(t, u.send(422, "POST /refunds", `{"topic":"usage","event_id":"`+id+`"}`), "the balance wallet would keep the charge")
		u.run("refund -t usage --yes --event-id "+id, cli.ExitFailed, "the balance wallet would keep the charge")
	}
	assert.Contains(t, u.send(200, "POST /refunds", `{"topic":"usage","event_id":"r2","to":"refund"}`), `"still_charged":["wallet"]`)
	assert.Contains(t, u.send(200, "POST /refunds", `{"topic":"usage","event_id":"r2"}`), `"status":"duplicate"`)

	u.run("meter change wallet -t usage,refund", cli.ExitGood)
	assert.Contains(t, u.send(200, "POST /refunds", `{"topic":"usage","event_id":"r1"}`), `"wallet":"5"`)
}

func TestSavedEventsKeepTheUsageThatWasSkipped(t *testing.T) {
	t.Parallel()
	u := newAPIUser(t)
	u.run("meter create wallet -t usage --sum usd --by customer --grants grant", cli.ExitGood)
	const payload = `{"id":"a","customer":"acme","usd":"2,50"}`
	const saved = `{"topic":"usage","event_id":"a","timestamp":"2026-12-01T00:00:00Z","source":"api","payload":` + payload + "}"
	publish := func(input, flags string) int {
		return do(t, input, strings.Fields("publish - --targets="+u.url+flags)...).status
	}
	assert.Equal(t, cli.ExitFailed, publish(saved, ""))
	assert.Equal(t, cli.ExitFailed, publish(payload, " --as-is -t usage --event-id-from id"), "this isn't a saved event")
	assert.Equal(t, cli.ExitGood, publish(saved, " --as-is"))

	line, asLines := strings.Replace(saved, `"event_id":"a"`, `"event_id":"b"`, 1)+"\n", "Content-Type: application/x-ndjson"
	u.send(422, "POST /publish/batch", line, asLines)
	assert.Contains(t, u.send(200, "POST /publish/batch", line, asLines, "Prefer: handling=lenient"), `"stored"`)
}
