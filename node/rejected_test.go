package node

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
)

// wantRejected sends a request, and checks that it adds no entry of a kind that only some versions know.
func (c caller) wantRejected(request, body string, status int, parts ...string) {
	c.t.Helper()
	before := c.n.group.Store.Applied().Index
	c.want(request, body, status, parts...)
	for index := before + 1; index <= c.n.group.Store.Applied().Index; index++ {
		var entry raft.Log
		require.NoError(c.t, c.n.group.Log.GetLog(index, &entry))
		if entry.Type == raft.LogCommand {
			assert.LessOrEqual(c.t, raftfsm.KindOf(entry.Data), raftfsm.KindMixed, "%s %s", request, body)
		}
	}
}

// An earlier version stops at an entry of a later kind, in the Raft log or in a backup, even if it was rejected.
func TestARejectedRequestRaisesNoFormat(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t)
	c.want("POST /publish", usageJSON("1", `{}`, ""), 200)
	c.wantRejected("PUT /consumers/c", `{"after":9}`, 409)
	c.wantRejected("DELETE /consumers/c", "", 404)
	c.wantRejected("POST /consumers/c/seek", `{"after":0}`, 404)
	c.wantRejected("POST /consumers/c/ack", `{"claim":1}`, 404)
	c.wantRejected("POST /consumers/c/pause", "", 404)
	c.wantRejected("POST /consumers/c/dead/retry", `{"all":true}`, 404)
	c.wantRejected("PUT /schemas?topic=usage", `{"type":7}`, 422)
	c.wantRejected("DELETE /schemas?topic=usage", "", 404)
	c.wantRejected("POST /erasures", `{"ids":[9]}`, 409)
	for _, rule := range []string{`"max_events":1`, `"topic":"a","forever":true`, `"topic":"a","max_age_seconds":61`} {
		c.wantRejected("PUT /retention", `{"keep_keys_seconds":60,`+rule+`}`, 422, "/keep_keys_seconds")
	}
	c.wantRejected("PUT /retention", `{"topic":"a","max_events":1,"keep_keys_seconds":59}`, 422, "/keep_keys_seconds")
	c.wantRejected("DELETE /meters/m", "", 404)
	c.wantRejected("DELETE /meters/m/totals?where=a=b", "", 404)
	const limited = `{"topic":"usage","event_id":"2","timestamp":"2026-01-01T00:00:00Z","source":"s","payload":{},"limits":{"m":1}`
	c.wantRejected("POST /publish", limited+`}`, 422, "/limits/m")
	c.wantRejected("POST /holds", limited+`,"holder":"me"}`, 422, "/limits/m")
	c.wantRejected("PUT /meters/m", `{"topics":["a"],"sum":"n","grants":"usage"}`, 409, "already had events")

	c.want("PUT /consumers/c", `{"topics":["a"]}`, 201)
	c.wantRejected("PUT /consumers/c\nOncelog-Change-Topics: true", `{"lanes":2,"where":["n>1"]}`, 409, "fixed")
	c.wantRejected("PUT /consumers/c", `{"lanes":2,"delay_seconds":1}`, 409)
	c.wantRejected("POST /consumers/c/dead/retry", `{"all":true}`, 200, `"retried":0`)
	c.wantRejected("POST /consumers/c/resume", "", 200)
	c.want("PUT /meters/m", `{"topics":["a"]}`, 201)
	c.wantRejected("PUT /meters/m/keep", `{"keep":"1h"}`, 422)
	for _, fields := range []string{`"window":"6h"`, `"window":"day","keep":"1d"`, `"also":{"max":["n"]}`, `"sum":"n","grants":"g"`} {
		c.wantRejected("PUT /meters/m", `{"topics":["a"],`+fields+`}`, 409, "another definition")
	}
	c.want("PUT /meters/wallet", walletJSON, 201)
	c.wantRejected("PUT /meters/second", walletJSON, 409, "another meter gets its grants")
	for i := range oncelog.MaxMeters - 2 {
		c.want(fmt.Sprint("PUT /meters/m", i), `{"topics":["a"]}`, 201)
	}
	c.wantRejected("PUT /meters/more", `{"topics":["a"],"window":"6h"}`, 422, "16 meters")
}

func TestABalanceThatCannotBeBuiltIsNotCreated(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t)
	for i := range 4 {
		c.want("POST /publish", usageJSON(fmt.Sprint(i), `{}`, ""), 200)
	}
	removeEvents(t, c.n, oncelog.RetentionRule{Topic: "usage", MaxEvents: 2})
	const wallet = `{"topics":["usage"],"sum":"n","grants":"grant","after":%d}`
	c.wantRejected("PUT /meters/wallet", fmt.Sprintf(wallet, 1), 409, "can't be built")
	c.want("GET /meters/wallet", "", 404)
	c.want("PUT /meters/wallet", fmt.Sprintf(wallet, 2), 201)
	awaitMeter(t, c.n, "wallet")
	removeEvents(t, c.n, oncelog.RetentionRule{Topic: "usage", MaxEvents: 1})
	c.want("PUT /meters/wallet", fmt.Sprintf(wallet, 2), 200, `"ready":true`) // a service repeats it at each start
}
