package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node/internal/ingest"
)

func TestAnEventIsToldThatItsMeterWasRemoved(t *testing.T) {
	t.Parallel()
	n, ctx := start(t, testNode(t, "n1")), t.Context()
	awaitReady(t, n)
	_, _, err := n.meters.CreateMeter(ctx, tokensMeter)
	require.NoError(t, err)

	// These are the steps of storeEvents, with the removal between them.
	e := usageEvent("late", "acme", 1, "1e9")
	events := []oncelog.Event{e}
	limits, err := n.meters.Check(ctx, events, true)
	require.NoError(t, err)
	require.NoError(t, n.meters.RemoveMeter(ctx, "tokens"))
	pieces, first := ingest.SplitLimited(events, limits.Limits, time.Now().Add(time.Minute)), ingest.NewReceipts(events)[0]
	require.NoError(t, n.take(pieces, n.proposer.Reserve))
	outcomes, err := n.proposer.Send(ctx, pieces)
	require.NoError(t, err)
	ingest.SetOutcome(&first, outcomes[0])
	limits.Complete(&first, 0, &outcomes[0])
	require.ErrorIs(t, first.Err(), oncelog.ErrOverLimit)
	require.EqualError(t, first.Err(), "refused: the meter tokens was removed or changed while the event was on its way, "+
		"so its limit couldn't be checked; to try again, use a new event_id")
	require.Zero(t, first.Resets, "waiting for the next window wouldn't help")

	// A retry gets the same reason, even from a new meter with that name.
	_, _, err = n.meters.CreateMeter(ctx, tokensMeter)
	require.NoError(t, err)
	const reason = "was removed or changed while the event was on its way"
	caller{t, n}.want("POST /publish", usageJSON("late", `{}`, ""), 402, `"code":"over_limit"`, `"meter_removed":true`, reason)
	c, err := client.New([]string{"http://" + n.Addr()})
	require.NoError(t, err)
	defer c.Close()
	_, alone := c.Publish(ctx, e)
	receipts, err := c.PublishBatch(ctx, []oncelog.Event{e, usageEvent("next", "acme", 1, "0")})
	require.ErrorIs(t, err, oncelog.ErrOverLimit)
	for _, err := range []error{alone, receipts[0].Err()} {
		require.ErrorIs(t, err, oncelog.ErrOverLimit)
		require.ErrorContains(t, err, reason)
	}
	require.ErrorContains(t, receipts[1].Err(), "over the limit: tokens is at 0")
}
