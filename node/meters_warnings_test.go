package node

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

const noWarnings = `"warnings":[]`

func TestAMeterWarnsOfWindowsThatRetentionHadTouched(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	config, _, _ := noonNode(t) // on March 10
	n, log := startMetered(t, config)
	c := caller{t, n}
	for i, day := range []string{"2026-01-30", "2026-01-31", "2026-01-31", "2026-02-01", "2099-01-01", "2026-03-10"} {
		at, err := time.Parse(time.DateOnly, day)
		require.NoError(t, err)
		_, err = log.Publish(t.Context(), usageAt(at, fmt.Sprint(i), "acme", 1))
		require.NoError(t, err)
	}
	create := func(name, fields string) {
		c.want("PUT /meters/"+name, `{"topics":["usage"],`+fields+`}`, 201)
		awaitMeter(t, n, name)
	}
	removeEvents(t, n, oncelog.RetentionRule{Topic: "usage", MaxEvents: 4})
	create("daily", `"window":"day"`)
	create("recent", `"window":"day","keep":"7d"`)
	definition, err := meter.Define(&oncelog.Meter{Name: "old", Topics: []string{"usage"}}) // as version 0.8.0 proposes it
	require.NoError(t, err)
	_, err = n.asCluster().Propose(t.Context(), raftfsm.NewCreateMeter(definition))
	require.NoError(t, err)
	awaitMeter(t, n, "old")
	create("ever", `"sum":"tokens"`)
	create("wallet", `"sum":"tokens","grants":"grant","after":2`)
	removeEvents(t, n, oncelog.RetentionRule{Topic: "usage", MaxEvents: 1})
	create("later", `"window":"day"`)

	check := func(c caller) {
		for _, read := range []string{"daily/totals?", "daily/totals?since=2026-01-31&"} {
			c.want("GET /meters/"+read, "", 200, `"warnings":[{"code":"removed","parameter":"since","value":"2026-02-01T00:00:00Z"`)
			c.want("GET /meters/"+read+"partial=true", "", 200, `"warnings":[{"code":"removed","detail"`, "2026-01-31")
		}
		for _, read := range []string{
			"daily/totals?at=2026-01-30", "daily/totals?at=2026-01-01&window=month", "later/totals?at=2026-02-01", "later/totals?at=2026-03-10",
		} {
			c.want("GET /meters/"+read, "", 410, `"code":"trimmed"`)
			c.want("GET /meters/"+read+"&partial=true", "", 200, `"warnings":[{"code":"removed"`)
		}
		c.want("GET /meters/ever/totals", "", 200, `"warnings":[{"code":"removed"`)
		for _, read := range []string{
			"daily/totals?until=2026-01-30", "daily/totals?since=2026-02-01", "daily/totals?at=2026-02-01&window=month",
			"daily/totals?at=2025-12-31&window=month", "tokens/totals", "wallet/totals", "old/totals", "later/totals?since=2026-03-11",
		} {
			c.want("GET /meters/"+read, "", 200, noWarnings)
		}
		require.NotContains(t, c.want("GET /meters/recent/totals", "", 200), `"code":"removed"`)
	}
	check(c)
	check(caller{t, restoredFrom(t, n, log)})
}

func TestAnotherDefinitionSaysWhatANewMeterWouldLack(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t, tokensMeter)
	c.want("PUT /meters/wallet", walletJSON, 201)
	for i := range 4 {
		c.want("POST /publish\nPrefer: handling=lenient", usageJSON(fmt.Sprint(i), `{}`, ""), 200)
	}
	require.NotContains(t, c.want("PUT /meters/tokens", `{"topics":["usage"]}`, 409), "retention")
	removeEvents(t, c.n, oncelog.RetentionRule{Topic: "usage", MaxEvents: 1})
	c.want("PUT /meters/tokens", `{"topics":["us*"]}`, 409, "a new meter would lack 3 events that retention has removed")
	require.NotContains(t, c.want("PUT /meters/tokens", `{"topics":["other"]}`, 409), "retention")
	c.want("PUT /meters/wallet", `{"topics":["usage"],"sum":"eur","grants":"grant"}`, 409, "a new balance would lack the current amounts")
}

func TestAMeterWarnsOfALastValueFromTheFuture(t *testing.T) {
	t.Parallel()
	also := oncelog.MeterFunctions{Max: []string{"tokens"}, Last: []string{"absent", "tokens"}}
	c := nodeWithMeters(t, oncelog.Meter{Name: "gauge", Topics: []string{"usage"}, By: []string{"customer"}, Also: also})
	_, err := c.n.service().PublishBatch(t.Context(), []oncelog.Event{
		usageAt(time.Now().Add(23*time.Hour), "soon", "globex", 1),
		usageAt(time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC), "wrong", "acme", 2), usageAt(time.Now(), "right", "acme", 3),
	})
	require.NoError(t, err)
	eraseAndPurge(t, c.n, oncelog.Erasure{IDs: []uint64{2}})
	for _, query := range []string{"", "&grouped=false", "&where=customer=acme"} {
		c.want("GET /meters/gauge/totals?also=true"+query, "", 200,
			`"warnings":[{"code":"doubtful","parameter":"last","value":"tokens"`, "position 2 is dated 2099-01-01")
	}
	c.want("GET /meters/gauge/totals?also=true&where=customer=globex", "", 200, noWarnings)
	c.want("GET /meters/gauge/totals", "", 200, noWarnings)
}

func TestMetersSayThatTheyWaitForDiskSpace(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	var free atomic.Uint64
	free.Store(1 << 40)
	nodes := startCluster(t, func(c *Config) {
		c.DiskReserve = 1000
		c.free = func() (uint64, error) { return free.Load(), nil }
	})
	leader, _ := leaderOf(t, nodes)
	c := caller{t, leader.Node}
	c.want("PUT /meters/daily", `{"topics":["usage"],"window":"day"}`, 201)
	c.want("POST /publish", usageJSON("1", `{}`, ""), 200)
	setFree := func(bytes uint64) {
		free.Store(bytes)
		for _, n := range nodes {
			n.disk.Check(t.Context())
		}
	}
	awaitWarning := func(name, pattern string) {
		for _, n := range nodes {
			require.EventuallyWithT(t, func(collect *assert.CollectT) {
				m, err := n.meters.Meter(t.Context(), name, oncelog.Linearizable)
				require.NoError(collect, err)
				require.Regexp(collect, pattern, m.Warning)
			}, time.Minute, 10*time.Millisecond)
		}
	}
	setFree(1)
	require.NotContains(t, c.want("GET /meters/daily", "", 200), "warning")
	c.want("PUT /meters/daily/keep", `{"keep":"1d"}`, 200)
	awaitWarning("daily", "expired rows.*disk is nearly full")
	c.want("PUT /meters/new", `{"topics":["usage"]}`, 201)
	awaitWarning("new", "earlier events.*disk is nearly full")
	setFree(1 << 40)
	awaitWarning("daily", "^$")
}
