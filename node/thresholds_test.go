package node

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm"
)

func TestThresholdsAreSetShownAndRemoved(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t, tokensMeter)
	use := func(id string, tokens int) {
		c.want("POST /publish", usageJSON(id, fmt.Sprintf(`{"customer":"acme","tokens":%d}`, tokens), ""), 200)
	}
	c.wantRejected("DELETE /meters/tokens/thresholds", "", 204)
	use("before", 5)
	c.want("PUT /schemas?topic=billing", `false`, 200)
	const shown = `"thresholds":{"notices":"billing","total":["2.5","10","1000"]}`
	c.want("PUT /meters/tokens/thresholds", `{"notices":"billing","total":[1e3,"10","2.50"]}`, 200, shown)
	c.want("GET /meters/tokens", "", 200, shown)
	use("exact", 5)
	use("exact", 5)
	c.want("DELETE /meters/tokens/thresholds", "", 204)
	require.NotContains(t, c.want("GET /meters/tokens", "", 200), "thresholds")
	use("after", 1000)

	var notices []string
	for r, err := range c.n.service().Events(t.Context(), oncelog.Query{Topics: []string{"billing"}}, oncelog.Linearizable) {
		require.NoError(t, err)
		n, err := oncelog.ParseNotice(r.Payload)
		require.NoError(t, err)
		require.True(t, r.Timestamp.Equal(r.ProcessedAt))
		notices = append(notices, fmt.Sprintf("%s at %d", n.Reached.Total, n.Cause))
	}
	require.Equal(t, []string{"10 at 2"}, notices)
	c.want("GET /stats", "", 200, `"total_received_queued":5`, `"unique_processed_db":4`)
}

func TestAWrongThresholdIsExplainedAndRaisesNoFormat(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t, tokensMeter)
	c.want("PUT /meters/wallet", walletJSON, 201)
	for _, wrong := range []struct{ meter, body, reason string }{
		{"tokens", `"total":[1]`, "name the topic"},
		{"tokens", `"notices":"n*","total":[1]`, "without *"},
		{"tokens", `"notices":"usage","total":[1]`, "that the meter tokens counts"},
		{"tokens", `"notices":"grant","total":[1]`, "topic of grants"},
		{"tokens", `"notices":"n"`, "at least one number"},
		{"tokens", `"notices":"n","totals":[1]`, "not a field"},
		{"tokens", `"notices":"n","total":1`, "must be an array"},
		{"tokens", `"notices":"n","total":[null]`, "write a number"},
		{"tokens", `"notices":"n","total":["1,000"]`, "without a unit or separators"},
		{"tokens", `"notices":"n","total":[1,"1.0"]`, "has 1 twice"},
		{"tokens", `"notices":"n","total":[1,2,3,4,5,6,7,8,9]`, "at most 8"},
		{"tokens", `"notices":"n","balance":[1]`, "is for meters with grants"},
		{"tokens", `"notices":"n","percent":[80]`, "is required with percent"},
		{"tokens", `"notices":"n","total":[1],"of":"quota"`, "no effect without percent"},
		{"tokens", `"notices":"n","percent":[80],"of":"5000"`, "not a number"},
		{"tokens", `"notices":"n","percent":[80],"of":"source"`, "field of the payload"},
		{"wallet", `"notices":"grant","balance":[1]`, "that the meter wallet counts"},
		{"wallet", `"notices":"n","total":[1]`, "is for plain meters"},
		{"wallet", `"notices":"n","percent":[80],"of":"quota"`, "refers to its allowances"},
		{"wallet", `"notices":"n","balance":[-1]`, "never falls below 0"},
		{"wallet", `"notices":"n","percent":["80%"]`, "without a unit"},
		{"wallet", `"notices":"n","percent":[0]`, "above 0"},
		{"wallet", `"notices":"n","percent":[101]`, "up to 100"},
		{"wallet", `"notices":"n","percent":[33.333]`, "two decimal places"},
	} {
		c.wantRejected("PUT /meters/"+wrong.meter+"/thresholds", "{"+wrong.body+"}", 422, wrong.reason)
	}
	const valid = `{"notices":"n","total":[1]}`
	c.wantRejected("PUT /meters/absent/thresholds", valid, 404)
	for i, by := range []string{`"source"`, `"/payload/items/0"`, `"notice.id"`, `"user","user.id"`} {
		c.want(fmt.Sprint("PUT /meters/odd", i), `{"topics":["a"],"by":[`+by+`]}`, 201)
		c.wantRejected(fmt.Sprintf("PUT /meters/odd%d/thresholds", i), valid, 422, "create a meter that groups by")
	}

	for i := range oncelog.MaxMetersWithThresholds {
		c.want(fmt.Sprint("PUT /meters/m", i), `{"topics":["a"]}`, 201)
		c.want(fmt.Sprintf("PUT /meters/m%d/thresholds", i), valid, 200)
	}
	c.wantRejected("PUT /meters/tokens/thresholds", valid, 422, "4 meters have thresholds already")
	c.wantRejected("PUT /meters/paid", `{"topics":["a"],"sum":"usd","grants":"n","after":0}`, 409, "stores its notices")
	c.want("PUT /meters/m0/thresholds", `{"notices":"n","total":[2]}`, 200)
	c.want("DELETE /meters/m0", "", 204)
	c.want("PUT /meters/tokens/thresholds", valid, 200)
}

func TestAConditionOnTheGroupFindsACauseAndItsNotice(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t, tokensMeter)
	c.want("PUT /meters/tokens/thresholds", `{"notices":"billing","total":[1]}`, 200)
	for condition, customer := range map[string]string{
		"customer=1.50": `1.50`, "customer=2.50": `"2.50"`, "customer.name=zed": `{"name":"zed"}`, "customer[]=zed": `["zed"]`,
	} {
		c.want("POST /publish", usageJSON(condition, `{"tokens":1,"customer":`+customer+`}`, ""), 200)
		found, err := c.n.local().Aggregate(t.Context(), oncelog.Aggregation{Query: oncelog.Query{Where: []string{condition}}}, oncelog.Linearizable)
		require.NoError(t, err)
		require.EqualValues(t, 2, found.Count, condition)
	}
}

// The fixture has a balance whose thresholds were set by version 0.9.0.
func TestThresholdsKeepTheOldRulesUntilTheyChange(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const same = `{"notices":"billing","percent":[80],"balance":[5,0]}`
	for path, body := range map[string]string{
		"PUT /meters/wallet/thresholds?new_rules=true": same,
		"PUT /meters/wallet/thresholds":                `{"notices":"billing","balance":[5]}`,
	} {
		config := testNode(t, "format-10")
		config.DataDir, _ = fixture(t, "format-10")
		c := caller{t, start(t, config)}
		awaitReady(t, c.n)
		require.NotContains(t, c.want("PUT /meters/wallet/thresholds", same, 200), "new_rules")
		require.NotContains(t, c.want("PUT /meters/tokens/thresholds?new_rules=true", `{"notices":"n","total":[1]}`, 200), "new_rules")
		c.want("PUT /meters/wallet/thresholds?new_rules=true", `{"notices":"grant","balance":[5]}`, 422)
		require.Equal(t, raftfsm.KindThresholds, latestKindOf(c.n))

		c.want(path, body, 200, `"new_rules":true`)
		c.want("PUT /meters/wallet/thresholds", body, 200, `"new_rules":true`)
		c.want("GET /meters/wallet", "", 200, `"new_rules":true`)
		require.Equal(t, raftfsm.KindNoticeRules, latestKindOf(c.n))
	}
}
