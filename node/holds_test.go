package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/raftfsm"
)

func usageHold(id, customer string, tokens int, limit json.Number) oncelog.Hold {
	e := usageEvent(id, customer, tokens, limit)
	return oncelog.NewHold(e, e.Limits)
}

// holdJSON returns a hold of acme with a limit of 100.
func holdJSON(id string, tokens int, holder string) string {
	return usageJSON(id, fmt.Sprintf(`{"customer":"acme","tokens":%d}`, tokens), `,"limits":{"tokens":100},"holder":"`+holder+`"`)
}

func aFollower(nodes []*restartable) *Node {
	_, others := leaderOf(nodes[0].t, nodes)
	return others[0].Node
}

// The requests go to a follower, so the holds and their outcomes also travel between nodes.
func TestHoldsThroughTheAPI(t *testing.T) {
	t.Parallel()
	c := caller{t, aFollower(startCluster(t))}
	c.defineMeter()
	c.want("DELETE /holds?topic=usage&event_id=r1&holder=a", "", 204)
	require.False(t, c.n.group.FSM.Uses(raftfsm.KindHolds), "after a release alone, the cluster can still go back")

	c.holdAndSettle()
	c.makeMistakesWithHolds()
	c.readWhatIsHeld()

	c.want("DELETE /meters/tokens/totals?where=customer=acme", "", 200)
	c.want("POST /holds", holdJSON("r2", 30, "b"), 409, `"code":"held"`)
	c.want("POST /holds", holdJSON("r9", 80, "a"), 200, `"left":{"tokens":"20"}`)
	c.want("POST /holds", holdJSON("r2", 30, "a"), 402, `"left":{"tokens":"20"}`)
	c.want("DELETE /meters/tokens", "", 204)
	c.want("POST /holds", holdJSON("r2", 30, "a"), 422, "names no meter")
	c.want("POST /holds", holdJSON("r1", 30, "a"), 409, `"code":"stored"`)
	c.defineMeter()
	c.want("POST /holds", holdJSON("r2", 30, "a"), 200, `"totals":{"tokens":"10"},"left":{"tokens":"60"}`)
}

func (c caller) holdAndSettle() {
	require.JSONEq(c.t, `{"status":"held","topic":"usage","event_id":"r1","totals":{"tokens":"0"},"left":{"tokens":"40"},"window_ends":{"tokens":"2026-03-31T22:00:00Z"},"fields":["customer","tokens"]}`,
		c.want("POST /holds", holdJSON("r1", 60, "a"), 200))
	c.want("GET /topics", "", 200, "[]")
	c.want("POST /holds", holdJSON("r1", 50, "a"), 200, `"left":{"tokens":"40"}`)
	c.want("POST /holds", holdJSON("r1", 80, "a"), 200, `"left":{"tokens":"20"}`)
	c.want("POST /holds", holdJSON("r1", 101, "a"), 402, `"left":{"tokens":"20"}`)
	held := c.want("POST /holds", holdJSON("r1", 500, "b"), 409, `"code":"held"`)
	require.Regexp(c.t, `"expires_in":(2\d\d|300)}`, held)
	c.want("POST /holds", strings.Replace(holdJSON("r1", 1, "a"), "acme", "bolt", 1), 409, `"code":"conflict"`)

	// The month ends at midnight in Berlin.
	const full = `"meter":"tokens","totals":{"tokens":"0"},"left":{"tokens":"20"},"resets":"2026-03-31T22:00:00Z"`
	const times = `,"window_ends":{"tokens":"2026-03-31T22:00:00Z"},"retry_at":"2026-03-31T22:00:00Z"`
	c.want("POST /holds", holdJSON("r2", 30, "a"), 402, `"code":"over_limit"`, `"hold":true`, full+times)
	c.want("POST /publish", usageJSON("refused", `{"customer":"acme","tokens":30}`, `,"limits":{"tokens":100}`), 402, full+times)
	c.want("POST /holds", holdJSON("refused", 0, "a"), 402, full+times, "new event_id")
	c.want("GET /meters/tokens", "", 200, `"refused":1,`)

	c.want("POST /publish", usageJSON("r1", `"invalid"`, ""), 422)
	c.want("POST /holds", holdJSON("r2", 30, "a"), 402)
	c.want("POST /publish", usageJSON("r1", `{"customer":"acme","tokens":10}`, ""), 200, `"id":1}`)
	c.want("POST /holds", holdJSON("r1", 500, "b"), 409, `"code":"stored"`, `"id":1}`)
	c.want("POST /holds/batch", "["+holdJSON("r2", 30, "a")+","+holdJSON("r3", 60, "a")+","+holdJSON("r4", 1, "a")+"]", 200,
		`"event_id":"r2","totals":{"tokens":"10"},"left":{"tokens":"60"},"window_ends":{"tokens":"2026-03-31T22:00:00Z"},"fields":["customer","tokens"]},`,
		`"left":{"tokens":"0"},"window_ends":{"tokens":"2026-03-31T22:00:00Z"},"fields":["customer","tokens"]},{"status":402,`)
	c.want("POST /holds", holdJSON("zero", 0, "a"), 200)

	c.want("DELETE /holds?topic=usage&event_id=r3&holder=b", "", 204)
	c.want("POST /holds", holdJSON("r4", 1, "a"), 402)
	c.want("DELETE /holds?topic=usage&event_id=r3&holder=a", "", 204)
	c.want("GET /stats", "", 200, `"total_received_queued":1,`)
	c.want("GET /metrics", "", 200, "oncelog_holds_open 2\n", `{outcome="granted"} 4`, `holds_total{outcome="refused"} 5`,
		`{outcome="settled"} 1`, `{outcome="released"} 1`, `oncelog_publish_events_total{outcome="stored"} 1`+"\n")
}

func (c caller) makeMistakesWithHolds() {
	const good, limit, holder = `{"customer":"acme","tokens":1}`, `,"limits":{"tokens":100}`, `,"holder":"a"`
	c.want("PUT /schemas?topic=usage", `{"properties":{"tokens":{"maximum":1000}}}`, 200)
	for _, m := range []struct{ payload, rest, pointer string }{
		{good, holder, "/limits"},
		{good, `,"limits":{}` + holder, "/limits"},
		{good, `,"limits":{"tokns":1}` + holder, "/limits/tokns"},
		{`{"tokens":1}`, limit + holder, "/limits/tokens"},
		{`{"customer":"acme","tokens":-1}`, limit + holder, "/limits/tokens"},
		{`{"customer":"acme","tokens":1001}`, limit + holder, "/payload/tokens"},
	} {
		c.want("POST /holds", usageJSON("r2", m.payload, m.rest), 422, `"pointer":"`+m.pointer+`"`, "not a valid hold")
		c.want("POST /holds/batch", "["+usageJSON("r5", m.payload, m.rest)+"]", 422, `"pointer":"/0`+m.pointer+`"`)
		c.want("POST /holds", usageJSON("r1", m.payload, m.rest), 409, `"code":"stored"`)
		c.want("POST /holds", usageJSON("refused", m.payload, m.rest), 402)
	}
}

func (c caller) readWhatIsHeld() {
	const totals = "GET /meters/tokens/totals"
	require.NotContains(c.t, c.want(totals, "", 200), "held")
	c.want(totals+"?held=true", "", 200, `"count":1,"sum":{"tokens":"10"},"held":{"tokens":"30"}}]`)
	c.want(totals+"?held=true&format=csv", "", 200, "count,sum(tokens),held(tokens)\n", ",acme,1,10,30\n")

	inApril := strings.Replace(holdJSON("april", 7, "a"), "2026-03", "2026-04", 1)
	c.want("POST /holds", inApril, 200)
	c.want(totals+"?held=true", "", 200, `"held":{"tokens":"30"}}]`)
	c.want(totals+"?held=true&window=year", "", 200, `"held":{"tokens":"37"}}]`)
	c.want(totals+"?held=true&empty=true", "", 200, `"count":0,"sum":{"tokens":"0"},"held":{"tokens":"7"}}]`)
	c.want(totals+"?held=true&at=2026-04-02", "", 200, `"rows":[]`)
	c.want(totals+"?held=true&at=2026-04-02&empty=true&where=customer=acme", "", 200, `"held":{"tokens":"7"}}]`)

	c.want("PUT /meters/calls", `{"topics":["calls"],"by":["customer"]}`, 201)
	c.want("POST /holds", `{"topic":"calls","event_id":"1","timestamp":0,"source":"s","payload":{"customer":"bolt"},"limits":{"calls":1},"holder":"a"}`, 200)
	c.want("GET /meters/calls/totals?held=true", "", 200, `"rows":[]`)
	c.want("GET /meters/calls/totals?held=true&empty=true&where=customer=bolt", "", 200,
		`"rows":[{"by":{"customer":"bolt"},"count":0,"held":{"count":"1"}}]`)
	c.want("GET /meters/calls/totals?empty=true&where=customer=bolt", "", 400)
}

// holder is what the Go client and an embedded node have in common.
type holder interface {
	Hold(context.Context, oncelog.Hold) (oncelog.HoldReceipt, error)
	Release(context.Context, oncelog.Key, string) error
	Publish(context.Context, oncelog.Event) (oncelog.Receipt, error)
	MeterTotals(context.Context, string, oncelog.MeterQuery, oncelog.Consistency) (oncelog.Totals, error)
}

// Many goroutines compete for few keys and a small allowance, so the client's batches mix all outcomes.
func TestHoldsInGo(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	n := aFollower(startCluster(t))
	caller{t, n}.defineMeter()
	joined, err := client.New([]string{n.Addr()})
	require.NoError(t, err)
	defer joined.Close()
	alone, err := client.New([]string{n.Addr()}, client.WithoutJoining())
	require.NoError(t, err)
	defer alone.Close()
	for name, log := range map[string]holder{"embedded": n.local(), "joined": joined, "alone": alone} {
		var granted atomic.Int64
		var callers sync.WaitGroup
		for i := range 60 {
			callers.Go(func() {
				h := usageHold(fmt.Sprint(name, i%20), name, 10, "100")
				if i%7 == 0 {
					h.Limits = oncelog.Limits{"tokns": "100"}
				}
				grant, err := log.Hold(t.Context(), h)
				over, isOver := errors.AsType[*oncelog.OverLimitError](err)
				other, isHeld := errors.AsType[*oncelog.AlreadyHeldError](err)
				switch {
				case i%7 == 0:
					assert.Contains(t, fmt.Sprint(err), "not a valid hold: /limits/tokns")
				case isOver:
					assert.Equal(t, oncelog.OverLimitError{
						Key: h.Key(), Meter: "tokens", Hold: true, Resets: usageWindowEnd, RetryAt: usageWindowEnd,
						WindowEnds: oncelog.MeterTimes{}.With("tokens", usageWindowEnd),
						Totals:     oncelog.MeterTotals{}.With("tokens", "0"), Left: oncelog.MeterTotals{}.With("tokens", "0"),
					}, *over)
				case isHeld:
					assert.InDelta(t, oncelog.DefaultHoldTTL, other.ExpiresIn, float64(time.Minute))
				default:
					assert.Equal(t, h.Key(), grant.Key, "the error is %v", err)
					granted.Add(1)
				}
			})
		}
		callers.Wait()
		require.Equal(t, int64(10), granted.Load(), name)
		requireAHoldsLife(t, log, name)
	}
}

// requireAHoldsLife raises, releases and settles a hold of a customer who already holds 100.
func requireAHoldsLife(t *testing.T, log holder, customer string) {
	t.Helper()
	ctx, h := t.Context(), usageHold(customer, customer, 50, "200")
	held := func() string {
		q := oncelog.MeterQuery{Where: []string{"customer=" + customer}, Held: true, Empty: true}
		totals, err := log.MeterTotals(ctx, "tokens", q, oncelog.Linearizable)
		require.NoError(t, err)
		return fmt.Sprint(totals.Rows[0].Values)
	}
	grant, err := log.Hold(ctx, h)
	require.NoError(t, err)
	require.Equal(t, "tokens=50", grant.Left.String())
	require.Equal(t, "[0 150]", held())
	moved := h
	moved.Timestamp = h.Timestamp.AddDate(0, 1, 0)
	_, err = log.Hold(ctx, moved)
	require.ErrorIs(t, err, oncelog.ErrOtherRows)
	require.NoError(t, log.Release(ctx, h.Key(), h.Holder))
	require.Equal(t, "[0 100]", held())

	_, err = log.Hold(ctx, h)
	require.NoError(t, err)
	settlement, err := h.Settlement(map[string]any{"customer": customer, "tokens": 500})
	require.NoError(t, err)
	receipt, err := log.Publish(ctx, settlement)
	require.NoError(t, err, "the work has been done, whatever it costs")
	require.Equal(t, "[500 100]", held())
	_, err = log.Hold(ctx, h)
	stored, _ := errors.AsType[*oncelog.AlreadyStoredError](err)
	require.Equal(t, &oncelog.AlreadyStoredError{Key: h.Key(), ID: receipt.ID}, stored)
	require.ErrorIs(t, log.Release(ctx, h.Key(), ""), oncelog.ErrInvalid)
}

// Nothing else happens in the cluster, so the leader must add an entry. Afterwards, it adds no more.
func TestAHoldExpiresInAnIdleCluster(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes := startCluster(t)
		leader, others := leaderOf(t, nodes)
		n := others[0].Node
		caller{t, n}.defineMeter()
		long, short := usageHold("long", "acme", 1, "100"), usageHold("short", "acme", 1, "100")
		short.TTL = 2 * time.Second
		begin := time.Now()
		for _, h := range []oncelog.Hold{long, short} {
			_, err := n.local().Hold(t.Context(), h)
			require.NoError(t, err)
		}
		require.NoError(t, leader.Close())
		require.Eventually(t, func() bool { return n.group.Store.Holds().Expired > 0 }, time.Minute, 5*time.Millisecond)
		require.WithinRange(t, time.Now(), begin.Add(short.TTL), begin.Add(short.TTL+2*time.Second))
		require.Equal(t, uint64(1), n.group.Store.Holds().Open())

		applied := n.group.Store.Applied()
		time.Sleep(5 * time.Second)
		require.LessOrEqual(t, n.group.Store.Applied().Index, applied.Index+1, "one entry may be a time checkpoint")
	})
}

func TestANodeWithoutAClusterRejectsAHoldImmediately(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		c := testNode(t, "n1")
		c.BootstrapExpect = 3
		n, begun := start(t, c), time.Now()
		_, err := n.service().PlaceHolds(t.Context(), []oncelog.Hold{usageHold("a", "acme", 1, "100")})
		require.ErrorIs(t, err, oncelog.ErrNotReady)
		require.Zero(t, time.Since(begun))
	})
}
