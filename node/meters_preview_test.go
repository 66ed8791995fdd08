package node

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// tryMeter sends a dry run, and checks that it proposes nothing.
func (c till) tryMeter(request, members string, status int, parts ...string) string {
	c.t.Helper()
	before := c.want("GET /meters", "", 200) + c.want("GET /audit", "", 200)
	got := c.want(request+"?dry_run=true", "{"+members+"}", status, parts...)
	require.Equal(c.t, before, c.want("GET /meters", "", 200)+c.want("GET /audit", "", 200))
	return got
}

// rejectsMeter checks that a request and its dry run get the same error.
func (c till) rejectsMeter(request, members string, status int, parts ...string) {
	c.t.Helper()
	tried := c.tryMeter(request, members, status, parts...)
	sent := c.want(request, "{"+members+"}", status)
	require.Equal(c.t, tried, sent)
}

func TestADryRunFailsLikeItsRequest(t *testing.T) {
	atTill(t, func(c till) {
		c.store("usage", "r1", `{"customer":"acme","usd":1,"tokens":5,"status":200}`)
		c.tryMeter("PUT /meters/wallet", dollarWallet, 200, `"differs":true`)
		c.define("wallet", dollarWallet)
		c.tryMeter("PUT /meters/wallet", dollarWallet, 200, `{"differs":false,"warnings":[]}`)
		c.tryMeter("PATCH /meters/wallet", `"protected":true`, 200, `{"differs":true,"warnings":[]}`)
		c.tryMeter("PATCH /meters/wallet", `"protected":false`, 200, `{"differs":false,"warnings":[]}`)

		const usage = `"topics":["usage"],`
		c.rejectsMeter("PUT /meters/new", usage+`"sum":"tokns"`, 422, `did you mean \"tokens\"`)
		c.rejectsMeter("PUT /meters/new", usage+`"where":["staus!=500"]`, 422, `did you mean \"status\"`)
		c.rejectsMeter("PUT /meters/new", usage+`"where":["customer='acme'"]`, 422, "/where")
		c.rejectsMeter("PUT /meters/new", usage+`"window":"6m","keep":"1y"`, 422, "m means minutes")
		c.rejectsMeter("PUT /meters/new", usage+`"sum":"usd","grants":"grant"`, 409, "another meter gets its grants")
		c.rejectsMeter("PUT /meters/wallet", usage+`"sum":"usd"`, 409, "another definition")
		c.rejectsMeter("PATCH /meters/wallet", `"where":["staus!=500"]`, 422, `did you mean \"status\"`)
		c.rejectsMeter("PATCH /meters/wallet", `"where":["customer='acme'"]`, 422, "/where")
		c.rejectsMeter("PATCH /meters/wallet", `"topics":["usage"]`, 422, "must still select")
		c.rejectsMeter("PATCH /meters/new", `"protected":true`, 404)
		c.want("PUT /meters/new?dry_run=maybe", `{"topics":["usage"]}`, 400)
		c.want("PUT /meters/new?dry_run=", `{"topics":["usage"]}`, 400)
		c.want("PUT /meters/new?dry_run=false", `{"topics":["usage"]}`, 201)
	})
}

func TestADryRunNamesTheUsageThatABalanceWouldStartToReject(t *testing.T) {
	atTill(t, func(c till) {
		c.store("order", "o1", `{"usd":5,"points":1}`)
		c.store("order", "o2", `{"usd":5}`)
		const points, rejects = `"sum":"points","grants":"bonus"`, `"rejects":"1 of 2 recent events, such as event 2 in order`
		c.tryMeter("PUT /meters/points", `"topics":["order"],`+points, 200, rejects)
		c.define("points", `"topics":["visit"],`+points)
		c.tryMeter("PATCH /meters/points", `"topics":["visit","order"]`, 200, rejects)

		require.NotContains(c.t, c.tryMeter("PATCH /meters/points", `"topics":["visit","order"],"where":["points"]`, 200), "rejects\":")
		require.NotContains(c.t, c.tryMeter("PUT /meters/plain", `"topics":["order"],"sum":"points"`, 200), "rejects\":")
		// An event only needs the amount of one balance.
		c.define("wallet", `"topics":["order"],"sum":"usd","grants":"grant"`)
		require.NotContains(c.t, c.tryMeter("PATCH /meters/points", `"topics":["visit","order"]`, 200), "rejects\":")
	})
}

func TestANewMeterMustNotCountARefundWithoutItsCharge(t *testing.T) {
	atTill(t, func(c till) {
		c.define("wallet", dollarWallet)
		c.store("grant", "g1", `{"customer":"acme","usd":50,"expires":"never"}`)
		c.store("usage", "served", `{"customer":"acme","usd":1,"status":200}`)
		c.store("usage", "failed", `{"customer":"acme","usd":10,"status":500}`)
		c.want("PATCH /meters/wallet", `{"where":["status!=500"]}`, 200)
		c.refund("failed", 200, `"stored"`)

		const served, pair = `,"where":["status!=500"]`, "the refund in event 4, but not its charge (event 3)"
		c.rejectsMeter("PUT /meters/new", dollarWallet+served+`,"after":0`, 422, pair)
		c.rejectsMeter("PUT /meters/new", dollarWallet+`,"after":3`, 422, pair)
		c.rejectsMeter("PUT /meters/new", refundableTopics+`"sum":"usd"`+served, 422, pair)
		c.want("GET /meters/new", "", 404)

		c.want("PUT /meters/wallet", "{"+dollarWallet+served+`,"after":0}`, 200)
		c.define("all", dollarWallet+`,"after":0`)
		c.define("later", dollarWallet+served+`,"after":4`)
		c.define("charges", `"topics":["usage"],"sum":"usd"`+served)
		c.define("refunds", `"topics":["refund"],"sum":"usd"`)
		c.store("refund", "taken-back", `{"customer":"acme","usd":10}`)
		c.define("more_refunds", `"topics":["refund"],"sum":"usd"`)
		c.define("negatives", refundableTopics+`"sum":"usd","where":["usd<0"]`)
	})
}

func TestARefundBelongsToTheChargeThatCounts(t *testing.T) {
	atTill(t, func(c till) {
		c.store("batch", "r1", `{"usd":10,"status":500}`)
		c.store("usage", "r1", `{"usd":10,"status":200}`)
		c.store("usage", "r1/cancel", `{"usd":-10}`)
		c.define("served", `"topics":["usage","batch"],"sum":"usd","where":["status!=500"]`)
		c.rejectsMeter("PUT /meters/new", `"topics":["usage"],"sum":"usd","where":["status!=200"],"grants":"grant","after":0`, 422, "its charge")
	})
}
