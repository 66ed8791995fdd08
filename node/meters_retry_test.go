package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestARefusalSaysWhenToRetry(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	n, ctx := aFollower(startCluster(t)), t.Context()
	topics := tokensMeter.Topics
	for _, m := range []oncelog.Meter{
		{Name: "calls", Topics: topics, Window: "hour"},
		tokensMeter,
		{Name: "trial", Topics: topics, Sum: "tokens"},
		{Name: "units", Topics: topics, Sum: "tokens", Window: "day"},
		{Name: "wallet", Topics: topics, Sum: "tokens", Grants: "grant"},
	} {
		_, _, err := n.meters.CreateMeter(ctx, m)
		require.NoError(t, err)
		awaitMeter(t, n, m.Name)
	}
	log, err := client.New([]string{"http://" + n.Addr()})
	require.NoError(t, err)
	defer log.Close()

	// Each row gets two calls with 60 tokens, of which one is only held.
	first := usageEvent("stored", "acme", 30, "")
	first.Limits = oncelog.Limits{"calls": "9", "tokens": "100", "trial": "100", "wallet": "100"}
	hour, never := first.Timestamp.Add(time.Hour), time.Time{}
	ends := oncelog.MeterTimes{}.With("calls", hour).With("tokens", usageWindowEnd)
	for range 2 {
		receipt, err := log.Publish(ctx, first)
		require.NoError(t, err)
		require.Equal(t, ends, receipt.WindowEnds)
		require.Zero(t, receipt.RetryAt)
	}
	grant, err := log.Hold(ctx, oncelog.NewHold(usageEvent("held", "acme", 30, ""), first.Limits))
	require.NoError(t, err)
	require.Equal(t, ends, grant.WindowEnds)

	next := first
	next.EventID, next.Timestamp = "next", usageWindowEnd
	next.Payload = []byte(`{"customer":"acme","tokens":0}`)
	receipts, err := log.PublishBatch(ctx, []oncelog.Event{first, next})
	require.NoError(t, err)
	require.Equal(t, "calls=2026-03-31T23:00:00Z tokens=2026-04-30T22:00:00Z", receipts[1].WindowEnds.String())

	for name, c := range map[string]struct {
		limits oncelog.Limits
		want   time.Time
	}{
		"the others just fit":      {oncelog.Limits{"calls": "2", "tokens": "100", "trial": "100", "wallet": "100"}, hour},
		"the latest of three":      {oncelog.Limits{"calls": "2", "tokens": "99", "units": "40"}, usageWindowEnd},
		"a whole window":           {oncelog.Limits{"calls": "9", "tokens": "40"}, usageWindowEnd},
		"more than a whole window": {oncelog.Limits{"calls": "2", "tokens": "39"}, never},
		"no calls at all":          {oncelog.Limits{"calls": "0"}, never},
		"no window":                {oncelog.Limits{"calls": "2", "trial": "99"}, never},
		"a balance":                {oncelog.Limits{"calls": "2", "wallet": "99"}, never},
	} {
		e := usageEvent(name, "acme", 40, "")
		e.Limits = c.limits
		_, ofHold := log.Hold(ctx, oncelog.NewHold(e, e.Limits))
		receipt, ofEvent := log.Publish(ctx, e)
		repeated, err := log.PublishBatch(ctx, []oncelog.Event{first, e})
		require.Len(t, repeated, 2, err)
		for _, err := range []error{ofHold, ofEvent, receipt.Err(), repeated[1].Err()} {
			var over *oncelog.OverLimitError
			require.ErrorAs(t, err, &over, name)
			require.Equal(t, c.want, over.RetryAt, name)
			require.Equal(t, hour, over.WindowEnds.Of("calls"), name)
		}
	}

	const forty, inAnHour = `{"tokens":40}`, `"window_ends":{"calls":"2026-03-10T01:00:00Z"},"retry_at":"2026-03-10T01:00:00Z"`
	c := caller{t, n}
	c.want("POST /holds/batch", "["+usageJSON("r", forty, `,"limits":{"calls":2},"holder":"a"`)+"]", 200, inAnHour)
	c.want("POST /publish/batch\nContent-Type: application/x-ndjson", usageJSON("r", forty, `,"limits":{"calls":2}`), 200, inAnHour)
	c.want("POST /publish", usageJSON("r", forty, `,"limits":{"calls":9}`), 402, inAnHour)
	c.want("POST /publish", usageJSON("r", forty, ""), 402, `"retry_at":null`)
}
