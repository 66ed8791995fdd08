package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
	"github.com/oncelog/oncelog/node/internal/ingest"
	"github.com/oncelog/oncelog/raftfsm"
)

const keptKeys = 7 * 24 * time.Hour

// ager lets time pass for a single node.
type ager struct {
	caller
	clock *setClock
}

func newAger(t *testing.T) ager {
	t.Helper()
	c, clock := testNode(t, "alone"), clockAt(usageEvent("", "", 0, "").Timestamp)
	c.Clock = clock.now
	n := start(t, c)
	awaitReady(t, n)
	return ager{caller{t, n}, clock}
}

// pass moves both the clock and the log's own time, and does the leader's work.
func (a ager) pass(d time.Duration) {
	a.clock.set(a.clock.now().Add(d))
	checkpoint := raftfsm.NewTimeCheckpoint(a.n.group.Tick()+uint64(d.Milliseconds()), a.n.group.Store.LastID())
	_, err := a.n.asCluster().Propose(a.t.Context(), checkpoint)
	require.NoError(a.t, err)
	// The node's monitor may overwrite the new time once, with a reading that it had taken before.
	for range 2 {
		a.n.askNodes(a.t.Context())
		require.NoError(a.t, a.n.retention.Work(a.t.Context()))
		require.NoError(a.t, a.n.keys.Work(a.t.Context()))
	}
}

// fillEra publishes enough events for an era, with the ids PREFIX0, PREFIX1 and so on, and lets it end.
func (a ager) fillEra(topic, prefix string) {
	events := make([]oncelog.Event, 10_000)
	for i := range events {
		events[i] = usageAt(a.clock.now(), fmt.Sprint(prefix, i), "acme", 0)
		events[i].Topic = topic
	}
	for batch := range slices.Chunk(events, 50) {
		_, err := a.n.service().PublishBatch(a.t.Context(), batch)
		require.NoError(a.t, err)
	}
	a.pass(time.Minute)
}

func (a ager) keepKeys(topic string, keep time.Duration) {
	a.want("PUT /retention", fmt.Sprintf(`{"topic":%q,"max_age_seconds":60,"keep_keys_seconds":%.0f}`, topic, keep.Seconds()), 200)
}

// dated replaces the timestamp of [usageJSON].
func dated(event string, at time.Time) string {
	return strings.Replace(event, "2026-03-10T00:00:00Z", at.Format(time.RFC3339Nano), 1)
}

func TestAnUnchangedRetryIsNeverStoredAgain(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := newAger(t)
		a.keepKeys("usage", keptKeys)
		a.fillEra("usage", "e")
		retry := usageJSON("e0", `{"customer":"acme","tokens":0}`, "")
		a.pass(keptKeys - time.Hour)
		a.want("GET /topics", "", 200, `"retained":0`, `"keys":10000}`)
		a.want("POST /publish", retry, 200, `"duplicate"`)

		a.pass(2 * time.Hour)
		a.want("GET /topics", "", 200, `"keys":0,"key_horizon":"2026-03-10T00:00:00Z"`)
		before, fresh := a.n.group.Store.Progress().Counters, dated(usageJSON("new", `{}`, ""), a.clock.now())
		const tooOld = "is too old to check for duplicates; the event may have been stored before"
		const code = `"code":"too_old"`
		a.want("POST /publish", retry, 422, `"/timestamp"`, tooOld, code)
		a.want("POST /publish\nPrefer: respond-async", retry, 422, tooOld)
		a.want("POST /publish/batch", "["+fresh+","+retry+"]", 422, `"/1/timestamp"`, code)
		a.want("POST /publish", dated(retry, a.clock.now().Add(25*time.Hour)), 422, "more than a day ahead")
		a.want("POST /publish\nContent-Type: application/cloudevents+json",
			`{"specversion":"1.0","type":"usage","source":"s","id":"1","time":"2026-03-10T00:00:00Z"}`, 422, `"/time"`, code)
		a.want("GET /events?topic=usage&event_id=e0&whole=1", "", 410, `"key_horizon":"2026-03-10T00:00:00Z"`)
		// This event has passed the node's check just before the drop.
		pieces := ingest.Split([]oncelog.Event{usageEvent("e0", "acme", 0, "")}, time.Now().Add(time.Minute))
		require.NoError(t, a.n.proposer.Reserve(pieces))
		_, err := a.n.proposer.Send(t.Context(), pieces)
		require.ErrorIs(t, err, oncelog.ErrOutcomeUnknown)
		require.Equal(t, before, a.n.group.Store.Progress().Counters)

		a.want("POST /publish/batch\nContent-Type: application/x-ndjson", retry+"\n"+fresh+"\n", 200, tooOld, code, `"stored"`)
		a.want("POST /publish", usageJSON("new", `{}`, ""), 200, `"duplicate"`)
		a.want("POST /publish", dated(usageJSON("e1", `{}`, ""), a.clock.now()), 200, `"stored"`)
		a.want("PUT /meters/wallet", `{"topics":["a"],"sum":"n","grants":"usage","after":10002}`, 409, "have expired")

		a.want("DELETE /retention?topic=usage", "", 204)
		a.want("POST /publish", retry, 422, tooOld)
		a.want("POST /publish", dated(retry, a.clock.now().AddDate(1, 0, 0)), 200, `"stored"`)
	})
}

func TestOnlyARenewalPassesTheKeyHorizon(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := newAger(t)
		a.want("PUT /meters/tokens", `{"topics":["usage"],"sum":"tokens","by":["customer"]}`, 201)
		a.keepKeys("usage", time.Minute)
		hold := usageHold("job", "acme", 1, "100")
		hold.TTL = oncelog.MaxHoldTTL
		_, err := a.n.local().Hold(t.Context(), hold)
		require.NoError(t, err)
		a.fillEra("usage", "e")
		for range 2 { // the keys wait for the hold for a day
			a.pass(13 * time.Hour)
			_, err = a.n.local().Hold(t.Context(), hold)
			require.NoError(t, err)
		}

		_, err = a.n.local().Hold(t.Context(), hold)
		require.NoError(t, err)
		a.want("POST /holds", holdJSON("e0", 1, "me"), 422, `"/timestamp"`)
		settlement := usageJSON("job", `{"customer":"acme","tokens":1}`, "")
		a.want("POST /publish", settlement, 422, `"/timestamp"`)
		a.want("POST /publish", dated(settlement, a.clock.now().AddDate(1, 0, 0)), 422, "ahead")
		require.NoError(t, a.n.service().Release(t.Context(), hold.Key(), hold.Holder))
		require.Zero(t, a.n.group.Store.Holds().Open())
	})
}

func TestKeysWaitForAnOpenHold(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := newAger(t)
		a.want("PUT /meters/tokens", `{"topics":["usage"],"sum":"tokens","by":["customer"]}`, 201)
		a.keepKeys("usage", time.Minute)
		place := func(id string) oncelog.Event {
			hold := usageHold(id, "acme", 1, "100")
			hold.Timestamp, hold.TTL = a.clock.now(), oncelog.MaxHoldTTL
			_, err := a.n.local().Hold(t.Context(), hold)
			require.NoError(t, err)
			return usageAt(hold.Timestamp, id, "acme", 1)
		}
		early := place("early")
		a.fillEra("usage", "e")
		place("late")
		a.pass(20 * time.Minute)
		assert.Contains(t, a.n.status().KeyWarning, "an open hold")
		_, err := a.n.Publish(t.Context(), early)
		require.NoError(t, err)

		a.pass(time.Minute)
		require.Equal(t, early.Timestamp, a.n.group.Store.KeyHorizon("usage"), "a later hold is no reason to wait")
	})
}

func TestAGaugeShowsOverdueKeys(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := newAger(t)
		overdue := func() float64 { return metric(t, a.n, "oncelog_keys_overdue_seconds", "") }
		a.fillEra("usage", "old")
		a.keepKeys("usage", time.Hour)
		a.pass(time.Minute)
		a.pass(5 * time.Hour)
		require.Zero(t, overdue(), "keys from before the rule always stay for another day")
		a.want("POST /publish", dated(usageJSON("ahead", `{}`, ""), a.clock.now().Add(9*time.Hour)), 200)
		a.fillEra("usage", "new")
		a.pass(5 * time.Hour)
		require.InDelta(t, (4 * time.Hour).Seconds(), overdue(), 1800)
		a.pass(6 * time.Hour)
		require.Zero(t, overdue())
	})
}

func TestEarlierKeysExpireUnlessADateOrABalanceKeepsThem(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := newAger(t)
		future := dated(usageJSON("future", `{}`, ""), time.Date(2099, 1, 1, 0, 0, 0, 0, time.UTC))
		a.want("POST /publish", future, 200)
		a.want("PUT /meters/wallet", `{"topics":["a"],"sum":"n","grants":"upgrade"}`, 201)
		a.fillEra("usage", "old")
		a.fillEra("upload", "old")
		a.keepKeys("u*", keptKeys)
		dayAfterRule := a.clock.now().Add(24 * time.Hour)
		a.want("DELETE /meters/wallet", "", 204)
		a.fillEra("upgrade", "grant")
		a.pass(keptKeys + time.Hour)
		require.Zero(t, a.n.group.Store.KeyHorizon("upload"))

		secondEra := a.clock.now()
		a.fillEra("usage", "new")
		a.pass(keptKeys + time.Hour)
		require.Equal(t, dayAfterRule, a.n.group.Store.KeyHorizon("upload"))
		require.Equal(t, secondEra, a.n.group.Store.KeyHorizon("usage"))
		require.Zero(t, a.n.group.Store.KeyHorizon("upgrade"))
		a.want("POST /publish", future, 200, `"duplicate"`)
		require.Eventually(t, func() bool {
			return strings.Contains(a.want("GET /cluster", "", 200),
				"dated up to 2099-01-01T00:00:00Z, so keep-keys counts from then (keys are also overdue in 1 other topic)")
		}, time.Minute, 10*time.Millisecond)
	})
}

func TestAClockThatJumpsAheadExpiresNoKey(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		a := newAger(t)
		a.keepKeys("usage", keptKeys)
		a.fillEra("usage", "e")
		a.clock.set(a.clock.now().AddDate(1, 0, 0))
		for range 3 {
			a.pass(time.Hour)
		}
		a.want("GET /topics", "", 200, `"retained":0`, `"keys":10000}`)
	})
}
