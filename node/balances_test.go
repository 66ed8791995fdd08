package node

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
)

var walletMeter = oncelog.Meter{
	Name: "wallet", Topics: []string{"usage"}, Where: []string{"tokens!=13"}, Sum: "tokens", By: []string{"customer"},
	Grants: "grant",
}

// The terms of grants. All usage of these tests is in March.
const (
	march   = `"starts":"2026-03-01T00:00:00Z","expires":"2026-04-01T00:00:00Z"`
	forever = `"expires":"never"`
	prepaid = `,"limits":{"wallet":0}`
)

func grantEvent(id string, tokens int, terms string) oncelog.Event {
	return oncelog.Event{
		Topic: "grant", EventID: id, Timestamp: time.Date(2026, 5, 1, 0, 0, 0, 0, time.UTC), Source: "shop",
		Payload: fmt.Appendf(nil, `{"customer":"acme","tokens":%d,%s}`, tokens, terms),
	}
}

func grantJSON(id string, tokens int, terms string) string {
	text, _ := json.Marshal(grantEvent(id, tokens, terms))
	return string(text)
}

func acmeUses(id string, tokens int, rest string) string {
	return usageJSON(id, fmt.Sprintf(`{"customer":"acme","tokens":%d}`, tokens), rest)
}

func batchJSON(events ...string) string { return "[" + strings.Join(events, ",") + "]" }

// The requests go to a follower, so the figures also travel between nodes.
func TestBalancesThroughTheAPI(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t)
	c := caller{t, aFollower(nodes)}
	c.want("POST /publish", acmeUses("early", 60, ""), 200)
	c.defineBalance()
	c.spendBalance()
	c.readBalances()
	c.makeMistakesWithGrants()

	// Each check sees the grant that another node has just acknowledged.
	for i := range 30 {
		caller{t, nodes[i%3].Node}.want("POST /publish", grantJSON(fmt.Sprint("turn", i), 1000-i%2*2000, march), 200)
	}
	c.want("DELETE /meters/wallet/totals?where=customer=acme", "", 200, `"forgotten":1`)
	c.want("POST /publish", acmeUses("forgotten", 1, prepaid), 402, `"left":{"wallet":"0"},"balances":{"wallet":"0"}`)
	c.want("DELETE /meters/wallet", "", 204)
	c.want("PUT /meters/wallet", walletJSON, 409, "has already had events")
}

const walletJSON = `{"topics":["usage"],"where":["tokens!=13"],"sum":"tokens","by":["customer"],"grants":"grant"}`

func (c caller) defineBalance() {
	for definition, pointer := range map[string]string{
		`"topics":["u"],"grants":"g"`:                          "/sum",
		`"topics":["u"],"grants":"g","sum":"n","window":"day"`: "/window",
		`"topics":["u"],"grants":"g","sum":"n","by":["topic"]`: "/by",
		`"topics":["u"],"grants":"g*","sum":"n"`:               "/grants",
		`"topics":["*"],"grants":"g","sum":"n"`:                "/grants",
	} {
		c.want("PUT /meters/wallet", "{"+definition+"}", 422, `"pointer":"`+pointer+`"`)
	}
	c.want("PUT /meters/wallet", walletJSON, 201, `"grants":"grant","after":1,"ready":true`, `"rows":0`, `"removed":0`)
	c.want("PUT /meters/second", walletJSON, 409, "another meter gets its grants")
	c.want("POST /publish/batch", batchJSON(grantJSON("march", 20, march), grantJSON("top-up", 13, `"starts":"",`+forever)), 200)
	c.want("PUT /meters/wallet", walletJSON, 200)
	c.want("PUT /meters/wallet", strings.Replace(walletJSON, `"grant"`, `"other"`, 1), 409, `"code":"fixed"`)
	c.want("GET /meters/wallet/totals", "", 200, `{"by":{"customer":"acme"},"count":0,"sum":{"tokens":"0"},"balance":"13","credit":"13"}`)
}

func (c caller) spendBalance() {
	const held = prepaid + `,"holder":"a"`
	c.want("POST /holds", acmeUses("r1", 30, held), 200, `"totals":{"wallet":"0"},"left":{"wallet":"3"},"fields":["customer","tokens"]}`)
	c.want("POST /holds", acmeUses("r1", 33, held), 200, `"left":{"wallet":"0"}`)
	c.want("POST /holds", acmeUses("r2", 1, held), 402, `"left":{"wallet":"0"},"balances":{"wallet":"33"}`, `"hold":true`)
	c.want("POST /publish", acmeUses("r1", 25, ""), 200)
	c.want("POST /holds", acmeUses("r2", 1, held), 200, `"totals":{"wallet":"25"},"left":{"wallet":"7"}`)
	c.want("POST /publish/batch", batchJSON(acmeUses("r3", 8, prepaid), acmeUses("r4", 12, `,"limits":{"wallet":5}`)), 200,
		`"meter":"wallet","totals":{"wallet":"25"},"left":{"wallet":"7"},"balances":{"wallet":"8"},"retry_at":null}`,
		`"totals":{"wallet":"37"},"left":{"wallet":"0"}}`)
	c.want("POST /publish", acmeUses("refund", -19, prepaid), 200, `"totals":{"wallet":"18"},"left":{"wallet":"14"}}`)
}

func (c caller) readBalances() {
	const totals = "GET /meters/wallet/totals?"
	c.want("POST /publish", usageJSON("b1", `{"customer":"bolt","tokens":2.5}`, ""), 200)
	c.want(totals+"where=customer=acme&at=2026-03-15&held=true", "", 200,
		`"count":3,"sum":{"tokens":"18"},"held":{"tokens":"1"},"balance":"15","credit":"13","allowances":[{`+march+
			`,"granted":"20","used":"18","left":"2","overage":"0","valid":true}]}`)
	c.want(totals+"where=customer=acme", "", 200, `"balance":"13"`, `"valid":false`)
	c.want(totals+"where=customer=new&empty=true", "", 200, `"balance":"0","credit":"0","allowances":[]}`)
	c.want(totals+"grouped=false", "", 200, `{"count":4,"sum":{"tokens":"20.5"},"balance":"13","credit":"10.5"}`)
	c.want(totals+"top=1", "", 200, `"acme"`, `"other_groups":1`)
	c.want(totals+"format=csv&at=2026-03-15", "", 200, "customer,count,sum(tokens),balance,credit\nacme,3,18,15,13\nbolt,1,2.5,0,-2.5\n")
	c.want(totals+"since=2026-03-01", "", 400, "/aggregate")
}

func (c caller) makeMistakesWithGrants() {
	for grant, says := range map[string]string{
		grantJSON("g", 5, `"expiry":"never"`):                                `needs the field \"expires\"`,
		grantJSON("g", 5, `"expires":"2027-01-01"`):                          "a time with an offset",
		grantJSON("g", 5, `"starts":"2026-03-01T00:00:00Z",`+forever):        "credit is valid immediately",
		grantJSON("g", 5, strings.Replace(march, "03", "04", 1)):             "must be earlier",
		grantJSON("g", -5, `"starts":null,"expires":"2026-04-01T00:00:00Z"`): "no allowance has its starts and expires",
		grantJSON("g", 5, `"starts":"","expires":"2026-04-01T00:00:00Z"`):    `\"starts\" must be a time`,
		grantJSON("g", -21, march):                                           "more from its allowance than was granted",
		strings.Replace(grantJSON("g", 5, forever), "customer", "client", 1): `needs the field \"customer\"`,
		strings.Replace(grantJSON("g", 5, forever), "tokens", "usd", 1):      "needs a number",
		strings.TrimSuffix(grantJSON("g", 5, forever), "}") + prepaid + "}":  "limit",
	} {
		c.want("POST /publish", grant, 422, says)
		c.want("POST /publish\nPrefer: respond-async", grant, 422, says)
	}
	// A grant sees the earlier ones of its request, and each only once.
	up, down := grantJSON("up", 10, march), grantJSON("g", -30, strings.ReplaceAll(march, "T00:00:00Z", "T01:00:00+01:00"))
	c.want("POST /publish/batch", batchJSON(up, up, down, grantJSON("more", -1, march)), 422, `[{"pointer":"/3/payload"`)
	c.want("POST /publish/batch", batchJSON(up, down, down), 200, `"stored":2`)
	c.want("POST /publish", down, 200, `"duplicate"`)
	c.want("POST /publish/batch\nContent-Type: application/x-ndjson",
		up+"\n"+grantJSON("more", -1, march)+"\n"+grantJSON("more", 0, march), 200, `"invalid","line":2`, `"stored"`)

	var days []string
	for day := range oncelog.MaxAllowances + 1 {
		expires := time.Date(9000, 1, day, 0, 0, 0, 0, time.UTC).Format(time.RFC3339)
		days = append(days, grantJSON(expires, 1, `"expires":"`+expires+`"`))
	}
	c.want("POST /publish/batch", batchJSON(days...), 422, `[{"pointer":"/256/payload"`, "256 allowances")
	c.want("GET /meters/wallet", "", 200, `"skipped":[]`)

	receipts, err := c.n.service().PublishWebhook(c.t.Context(), []oncelog.Event{grantEvent("hook", -1, march)})
	require.NoError(c.t, err)
	c.want("GET /meters/wallet", "", 200, fmt.Sprintf(`"skipped":[{"field":"grants","count":1,"first_id":%d}]`, receipts[0].ID))
	c.want("GET /metrics", "", 200, `oncelog_meter_skipped_grants_total{meter="wallet"} 1`)
}

func TestAGrantCanBeACloudEvent(t *testing.T) {
	t.Parallel()
	n, _ := startMetered(t, testNode(t, "alone"))
	c := caller{t, n}
	c.want("PUT /meters/wallet", `{"topics":["usage"],"sum":"data.usd","by":["subject"],"grants":"grant"}`, 201)
	const binary = "POST /publish\nce-specversion: 1.0\nce-id: 1\nce-source: shop\nce-type: grant\nce-subject: acme"
	c.want(binary, `{"usd":5,"expires":"never"}`, 422, "an extension attribute")
	c.want(binary+"\nce-expires: 9999-12-31T00:00:00Z", `{"usd":5}`, 204)
	c.want("GET /meters/wallet/totals?where=subject=acme", "", 200, `"balance":"5","credit":"0","allowances":[{"expires":"9999-`)
}

func TestABalanceOutlivesItsEventsAndItsCluster(t *testing.T) {
	t.Parallel()
	ctx, q := t.Context(), oncelog.MeterQuery{Where: []string{"customer=acme"}, At: usageEvent("", "", 0, "").Timestamp}
	old, log := startMetered(t, testNode(t, "alone"))
	_, err := log.CreateMeter(ctx, walletMeter)
	require.NoError(t, err)
	events := []oncelog.Event{grantEvent("march", 20, march), grantEvent("top-up", 50, forever), usageEvent("r1", "acme", 25, "")}
	_, err = log.PublishBatch(ctx, events)
	require.NoError(t, err)
	eraseAndPurge(t, old, oncelog.Erasure{IDs: []uint64{1, 2, 3}})

	large := usageEvent("r2", "acme", 46, "")
	large.Limits = oncelog.Limits{"wallet": "0"}
	receipt, err := log.Publish(ctx, large)
	require.ErrorContains(t, err, "wallet has a balance of 45")
	receipts, err := log.PublishBatch(ctx, []oncelog.Event{large})
	require.ErrorIs(t, err, oncelog.ErrOverLimit)
	require.Equal(t, []string{"wallet=45", "wallet=45"}, []string{receipt.Balances.String(), receipts[0].Balances.String()})
	before, err := log.MeterTotals(ctx, "wallet", q, oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, &oncelog.Balance{Amount: "45", Credit: "45", Allowances: []oncelog.Allowance{{
		Starts: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC), Expires: time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC),
		Granted: "20", Used: "20", Left: "0", Overage: "5", Valid: true,
	}}}, before.Rows[0].Balance)

	n := restoredFrom(t, old, log)
	_, err = n.service().PublishBatch(ctx, events) // all are duplicates
	require.NoError(t, err)
	after, err := n.local().MeterTotals(ctx, "wallet", q, oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, before.Rows, after.Rows)
}

// useBalance adds credit, an archived allowance and a current one to a fixture.
func useBalance(t *testing.T, n *Node, name string) {
	t.Helper()
	_, _, err := n.meters.CreateMeter(t.Context(), walletMeter)
	require.NoError(t, err)
	_, err = n.service().PublishBatch(t.Context(), []oncelog.Event{
		grantEvent(name+" 1", 15, march), grantEvent(name+" 2", 50, forever), grantEvent(name+" 3", 1, `"expires":"9999-01-01T00:00:00Z"`),
	})
	require.NoError(t, err)
}
