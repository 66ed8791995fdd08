package node

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/internal/ingest"
	"github.com/oncelog/oncelog/raftfsm"
)

var rateMeter = oncelog.Meter{Name: "rate", Topics: []string{"usage"}, Sum: "tokens", By: []string{"customer"}, Window: "minute", Keep: "5h"}

func usageAt(at time.Time, id, customer string, tokens int) oncelog.Event {
	e := usageEvent(id, customer, tokens, "")
	e.Timestamp = at
	return e
}

// shortenKeep sets the keep of rateMeter to an hour, and waits until only that many rows are left.
func shortenKeep(t *testing.T, n *Node, rows uint64) (m oncelog.MeterStatus) {
	t.Helper()
	before, err := n.meters.SetKeep(t.Context(), rateMeter.Name, "1h")
	require.NoError(t, err)
	require.Equal(t, "1h", before.Keep)
	require.Eventually(t, func() bool {
		m, err = n.meters.Meter(t.Context(), rateMeter.Name, oncelog.Linearizable)
		return err == nil && m.Rows != nil && *m.Rows == rows
	}, time.Minute, 10*time.Millisecond)
	return m
}

// noonNode returns the configuration of a node whose clock starts at 12:00:05 UTC, and that hour.
func noonNode(t *testing.T) (_ Config, noon time.Time, _ *wrongClock) {
	t.Helper()
	c, clock := testNode(t, "alone"), new(wrongClock)
	noon = time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)
	clock.Store(int64(time.Until(noon.Add(5 * time.Second))))
	c.Clock = clock.now
	return c, noon, clock
}

func TestAnExpiredWindowNeverLooksEmptyOrWhole(t *testing.T) {
	t.Parallel()
	config, noon, _ := noonNode(t)
	c := caller{t, start(t, config)}
	awaitReady(t, c.n)
	_, err := c.n.service().PublishBatch(t.Context(), []oncelog.Event{
		usageAt(noon.Add(-9*time.Hour), "never counted", "acme", 1), usageAt(noon.Add(-3*time.Hour), "expires", "acme", 2),
		usageAt(noon.Add(-20*time.Minute), "in a partial hour", "acme", 4), usageAt(noon, "now", "acme", 8),
	})
	require.NoError(t, err)
	c.want("PUT /meters/rate", `{"topics":["usage"],"sum":"tokens","by":["customer"],"window":"1m","keep":"300m"}`, 201,
		`"window":"minute"`, `"keep":"5h"`, `"horizon":"2026-03-10T07:`)
	awaitMeter(t, c.n, "rate")
	c.want("GET /meters/rate/totals?window=hour", "", 200, `"count":3`, `"skipped":[]`, "doesn't keep earlier windows")
	c.want("PUT /meters/rate/keep", `{"keep":"50m"}`, 200, `"keep":"50m"`)
	require.Eventually(t, func() bool {
		return strings.Contains(c.want("GET /meters/rate", "", 200), `"rows":2,`)
	}, time.Minute, 10*time.Millisecond)

	for _, query := range []string{
		"at=2026-03-10T09:00Z", "at=2026-03-10T09:00Z&empty=true&where=customer=acme", "since=2026-03-10T09:00Z", "until=2026-03-10T10:00Z",
		"at=2026-03-10T11:40Z&window=hour", "at=now&window=day", "until=2026-03-10T12:00Z&window=hour",
		"since=2026-03-10T11:40Z&window=hour",
	} {
		c.want("GET /meters/rate/totals?"+query, "", 410, `"code":"expired"`, "no longer has its windows before 2026-03-1")
	}
	const warning = `"warnings":[{"code":"expired","parameter":"since","value":"`
	c.want("GET /meters/rate/totals", "", 200, `"count":2,`, warning+"2026-03-10T11:1")
	c.want("GET /meters/rate/totals?empty=true", "", 200, `"rows":[{"window":"2026-03-10T11:40:00Z"`, warning)
	c.want("GET /meters/rate/totals?window=hour&empty=true", "", 200, `"rows":[{"window":"2026-03-10T12:00:00Z"`, warning+`2026-03-10T12:00:00Z"`)
	c.want("GET /meters/rate/totals?window=day", "", 200, `"rows":[]`, warning+`2026-03-11T00:00:00Z"`)
	c.want("GET /meters/rate/totals?window=hour&at=2026-03-10T12:30Z", "", 200, `"sum":{"tokens":"8"}`, `"warnings":[]`)
	c.want("GET /meters/rate/totals?since=2026-03-10T11:40Z", "", 200, `"count":2,`, `"warnings":[]`)
	c.want("GET /meters/rate/totals?since="+url.QueryEscape("2026-03-10T11:40:30Z"), "", 400, "11:40:00Z or 2026-03-10T11:41:00Z")

	// A longer keep brings nothing back, and a service that starts doesn't change it.
	c.want("PUT /meters/rate/keep", `{"keep":"2d"}`, 200, `"horizon":"2026-03-10T11:1`)
	c.want("PUT /meters/rate", `{"topics":["usage"],"sum":"tokens","by":["customer"],"window":"60s","keep":"1s"}`, 200, `"keep":"2d"`)
}

// The requests go to a follower, so that the outcomes also travel between nodes.
func TestLimitsOnAnExpiredWindow(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c, old := caller{t, aFollower(startCluster(t))}, time.Now().Add(-3*time.Hour).UTC().Truncate(time.Minute)
	_, _, err := c.n.meters.CreateMeter(t.Context(), rateMeter)
	require.NoError(t, err)
	call := func(id string, tokens int, rest string) string {
		return fmt.Sprintf(`{"topic":"usage","event_id":%q,"timestamp":%q,"source":"api","payload":{"customer":"acme","tokens":%d}%s}`,
			id, old.Format(time.RFC3339), tokens, rest)
	}
	const limit, hold, tooLate = `,"limits":{"rate":10}`, `,"limits":{"rate":10},"holder":"me"`, "no longer keeps the window"
	c.want("POST /publish", call("stored", 6, limit), 200)
	c.want("POST /publish", call("refused", 6, limit), 402, `"resets":"`+old.Add(time.Minute).Format(time.RFC3339))
	c.want("POST /holds", call("held", 2, hold), 200)
	c.want("POST /holds", call("held too", 2, hold), 200)
	shortenKeep(t, c.n, 0)

	c.want("POST /publish", call("new", 1, limit), 422, `"/limits/rate"`, tooLate)
	c.want("POST /holds", call("new", 1, hold), 422, `"/limits/rate"`, tooLate)
	c.want("POST /publish", call("new", 1, ""), 200, `"status":"stored"`)
	require.NotContains(t, c.want("POST /publish", call("stored", 6, limit), 200, `"status":"duplicate"`), "totals")
	c.want("POST /publish", call("refused", 6, limit), 402)
	c.want("POST /publish", call("refund", -6, limit), 200, `"status":"stored"`)
	c.want("POST /holds", call("held", 2, hold), 200)
	c.want("POST /holds", call("held", 3, hold), 422, `"/limits/rate"`, tooLate)
	c.want("POST /publish", call("held", 50, ""), 200, `"status":"stored"`)
	c.want("POST /publish", call("held too", 50, limit), 200, `"status":"stored"`)
	c.want("GET /meters/rate", "", 200, `"rows":0,`, `"skipped":[{"field":"keep","count":4,"first_id":2}]`)
	require.Zero(t, c.n.group.Store.Holds().Open())
}

func TestAnEventWhoseWindowExpiresOnItsWayIsRefusedWithItsOwnReason(t *testing.T) {
	t.Parallel()
	c, ctx := nodeWithMeters(t, rateMeter), t.Context()
	events := []oncelog.Event{usageAt(time.Now().Add(-3*time.Hour), "first", "acme", 1)}
	_, err := c.n.service().PublishBatch(ctx, events)
	require.NoError(t, err)
	events[0].EventID, events[0].Limits = "overtaken", oncelog.Limits{"rate": "10"}
	checked, err := c.n.meters.Check(ctx, events, true)
	require.NoError(t, err)
	shortenKeep(t, c.n, 0)
	pieces := ingest.SplitLimited(slices.Clone(events), checked.Limits, time.Now().Add(time.Minute))
	require.NoError(t, c.n.take(pieces, c.n.proposer.Reserve))
	outcomes, err := c.n.proposer.Send(ctx, pieces)
	require.NoError(t, err)
	require.True(t, outcomes[0].IsRefused())

	log, err := client.New([]string{"http://" + c.n.Addr()})
	require.NoError(t, err)
	defer log.Close()
	r, err := log.Publish(ctx, events[0])
	require.ErrorContains(t, err, "window expired while the event was on its way")
	require.Equal(t, oncelog.Receipt{Key: events[0].Key(), Status: oncelog.Refused, Meter: "rate", WindowExpired: true}, r)
	receipts, err := log.PublishBatch(ctx, events)
	require.ErrorIs(t, err, oncelog.ErrOverLimit)
	require.Equal(t, []oncelog.Receipt{r}, receipts)
}

func TestAClockThatJumpsAheadExpiresNoRows(t *testing.T) {
	t.Parallel()
	config, noon, clock := noonNode(t)
	n, _ := startMetered(t, config)
	_, err := n.service().PublishBatch(t.Context(), []oncelog.Event{usageAt(noon.Add(-3*time.Hour), "old", "acme", 1), usageAt(noon, "new", "acme", 1)})
	require.NoError(t, err)
	_, _, err = n.meters.CreateMeter(t.Context(), rateMeter)
	require.NoError(t, err)
	awaitMeter(t, n, rateMeter.Name)
	require.Eventually(t, func() bool { return len(n.group.FSM.TimeCheckpoints()) > 1 }, time.Minute, 10*time.Millisecond)

	clock.Add(int64(48 * time.Hour))
	n.askNodes(t.Context())
	require.WithinRange(t, shortenKeep(t, n, 1).Horizon, noon.Add(-time.Hour), noon.Add(-50*time.Minute))
	created := rateMeter
	created.Name = "new"
	status, _, err := n.meters.CreateMeter(t.Context(), created)
	require.NoError(t, err)
	require.WithinRange(t, status.Horizon, noon.Add(-5*time.Hour), noon.Add(-4*time.Hour))
}

func TestARestorePausesTheHorizon(t *testing.T) {
	t.Parallel()
	old, log := startMetered(t, testNode(t, "alone"))
	ctx := t.Context()
	_, err := log.CreateMeter(ctx, rateMeter)
	require.NoError(t, err)
	_, err = log.Publish(ctx, usageAt(time.Now().Add(-3*time.Hour), "old", "acme", 1))
	require.NoError(t, err)
	n := restoredFrom(t, old, log)

	m, err := n.meters.Meter(ctx, rateMeter.Name, oncelog.Linearizable)
	require.NoError(t, err)
	require.True(t, m.Paused)
	_, err = n.asCluster().Propose(ctx, raftfsm.NewAdvanceHorizon(2, 5*time.Hour, time.Now()))
	require.NoError(t, err)
	c := caller{t, n}
	c.want("PUT /meters/rate", `{"topics":["usage"],"sum":"tokens","by":["customer"],"window":"minute","keep":"5h"}`, 200, `"paused":true`)
	c.want("GET /meters/rate/totals", "", 200, `"count":1,`)
	c.want("GET /cluster", "", 200, `"resting_rules":1`)
	require.False(t, shortenKeep(t, n, 0).Paused)
}

func TestACustomerWhoseRowsHaveExpiredIsForgottenToo(t *testing.T) {
	t.Parallel()
	config, ctx := testNode(t, "alone"), t.Context()
	n := start(t, config)
	awaitReady(t, n)
	m := rateMeter
	m.By = []string{"topic", "customer"} // so that only a row could tell where the customer's keys are
	_, _, err := n.meters.CreateMeter(ctx, m)
	require.NoError(t, err)
	receipts, err := n.service().PublishBatch(ctx, []oncelog.Event{usageAt(time.Now().Add(-3*time.Hour), "old", password, 1)})
	require.NoError(t, err)
	eraseAndPurge(t, n, oncelog.Erasure{IDs: []uint64{receipts[0].ID}})
	shortenKeep(t, n, 0)
	require.True(t, hasPassword(t, config.DataDir))

	_, err = n.local().ForgetRows(ctx, m.Name, []string{"customer=" + password})
	require.NoError(t, err)
	awaitPending(t, n)
	require.False(t, hasPassword(t, config.DataDir))
}

func TestMistakesInKeepNameTheirRemedy(t *testing.T) {
	t.Parallel()
	c := nodeWithMeters(t, rateMeter, tokensMeter, oncelog.Meter{Name: "ever", Topics: []string{"usage"}})
	for fields, part := range map[string]string{
		`"window":"5m"`:                  "must be a duration such as 2h",
		`"window":"5m","keep":"forever"`: "must be a duration such as 2h",
		`"window":"day","keep":"0"`:      "from 1s to 100y",
		`"window":"day","keep":"1 day"`:  "such as 2h or 30d",
		`"window":"day","keep":3600`:     "string",
		`"keep":"2h"`:                    "the meter has none",
	} {
		c.want("PUT /meters/new", `{"topics":["usage"],`+fields+`}`, 422, `"/keep"`, part)
	}
	c.want("PUT /meters/new", `{"topics":["usage"],"window":"7m","keep":"1h"}`, 422, `"/window"`, "divides an hour")
	c.want("PUT /meters/rate/keep", `{"keep":"forever"}`, 422, "must be a duration")
	c.want("PUT /meters/rate/keep", `{}`, 422, "is required")
	c.want("PUT /meters/ever/keep", `{"keep":"1d"}`, 422, "the meter has none")
	c.want("PUT /meters/new/keep", `{"keep":"1d"}`, 404)
}

func TestAKeepThatChangesNothingDoesNotPreventADowngrade(t *testing.T) {
	t.Parallel()
	c, m := nodeWithMeters(t, tokensMeter), tokensMeter
	m.Keep = "1y"
	status, created, err := c.n.meters.CreateMeter(t.Context(), m)
	require.NoError(t, err)
	require.False(t, created)
	require.Empty(t, status.Keep)
	c.want("PUT /meters/tokens/keep", `{"keep":"forever"}`, 200)
	c.want("PUT /meters/new", `{"topics":["usage"],"window":"60m","keep":"forever"}`, 201)
	require.Equal(t, raftfsm.KindMeters, latestKindOf(c.n))
	for index := range c.n.group.Store.Applied().Index { // An earlier version would stop at the entry itself.
		var entry raft.Log
		require.NoError(t, c.n.group.Log.GetLog(index+1, &entry))
		require.False(t, entry.Type == raft.LogCommand && raftfsm.KindOf(entry.Data) == raftfsm.KindFunctions)
	}

	c.want("PUT /meters/tokens/keep", `{"keep":"1y"}`, 200, `"keep":"365d"`)
	require.Equal(t, raftfsm.KindFunctions, latestKindOf(c.n))
}
