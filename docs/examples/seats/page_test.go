package seats

import (
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster/clustertest"
	"github.com/oncelog/oncelog/httpapi/client"
)

// withMeter creates [Meter], and returns a client once it's ready.
func withMeter(t *testing.T, c *clustertest.Cluster) *client.Client {
	t.Helper()
	log := c.Client()
	_, err := log.CreateMeter(t.Context(), Meter)
	require.NoError(t, err)
	_, err = log.AwaitMeter(t.Context(), Meter.Name, nil)
	require.NoError(t, err)
	return log
}

func newBooking(t *testing.T, id, seat string) oncelog.Event {
	t.Helper()
	booking, err := NewBooking(id, "guest "+id, seat)
	assert.NoError(t, err)
	return booking
}

func seatOf(booking oncelog.Event) string {
	var payload struct{ Seat string }
	_ = json.Unmarshal(booking.Payload, &payload) // NewBooking has encoded it
	return payload.Seat
}

func TestTheLimitsOfTheRecipe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := clustertest.Start(t, clustertest.WithNodes(1)), t.Context()
		log := withMeter(t, c)
		left, right := newBooking(t, "left", "A1"), newBooking(t, "right", "A2")
		for _, booking := range []oncelog.Event{left, right, left} {
			require.NoError(t, Reserve(ctx, log, booking, ttl))
		}
		require.Empty(t, c.Events(), "holds aren't events")
		held, err := log.MeterTotals(ctx, Meter.Name, oncelog.MeterQuery{Where: []string{"seat=A1"}, Held: true, Empty: true}, oncelog.Linearizable)
		require.NoError(t, err)
		require.Len(t, held.Rows, 1)
		require.Equal(t, []oncelog.Value{{Text: "0"}, {Text: "1"}}, held.Rows[0].Values)

		// A guest pays late for two seats, and only gets one.
		time.Sleep(2 * ttl)
		other := newBooking(t, "other", "A2")
		require.NoError(t, Reserve(ctx, log, other, time.Minute))
		require.NoError(t, Confirm(ctx, log, left))
		require.NoError(t, Confirm(ctx, log, left))
		require.ErrorIs(t, Confirm(ctx, log, right), oncelog.ErrOverLimit)
		require.NoError(t, Cancel(ctx, log, left))
		require.ErrorIs(t, Reserve(ctx, log, left, ttl), oncelog.ErrAlreadyStored)
		require.NoError(t, Confirm(ctx, log, newBooking(t, "next", "A1")))
		require.ErrorIs(t, Confirm(ctx, log, newBooking(t, "next", "A3")), oncelog.ErrConflict)

		// A guest abandons the booking before paying.
		unpaid := newBooking(t, "unpaid", "B1")
		require.NoError(t, Reserve(ctx, log, unpaid, ttl))
		require.ErrorIs(t, Reserve(ctx, log, newBooking(t, "unpaid", "B2"), ttl), oncelog.ErrOtherRows)
		require.ErrorIs(t, Cancel(ctx, log, unpaid), oncelog.ErrNotFound)
		require.ErrorIs(t, Reserve(ctx, log, newBooking(t, "waiting", "B1"), ttl), oncelog.ErrOverLimit)
		require.NoError(t, log.Release(ctx, unpaid.Key(), "checkout"))
		require.NoError(t, Reserve(ctx, log, newBooking(t, "waiting", "B1"), ttl))

		// A worker finds the booking of a cancellation.
		refund := c.Events()[1]
		require.JSONEq(t, `{"seat":"A1","seats":-1}`, string(refund.Payload))
		require.True(t, refund.Timestamp.Equal(left.Timestamp))

		// A booking is erased before it's canceled.
		require.NoError(t, Confirm(ctx, log, other))
		events := c.Events()
		_, err = log.Erase(ctx, oncelog.Erasure{IDs: []uint64{events[len(events)-1].ID}})
		require.NoError(t, err)
		require.ErrorIs(t, Cancel(ctx, log, other), oncelog.ErrErased)
		require.ErrorIs(t, Reserve(ctx, log, newBooking(t, "last", "A2"), ttl), oncelog.ErrOverLimit)
	})
}

func TestCheckAVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := clustertest.Start(t, clustertest.WithNodes(1)).Client()
		write := func(version, request string) oncelog.Receipt {
			change, err := oncelog.NewEvent("account", map[string]string{"request": request})
			require.NoError(t, err)
			change.EventID = "account-7/" + version
			receipt, err := log.Publish(t.Context(), change)
			require.Equal(t, receipt.Err(), err)
			return receipt
		}
		winner := write("5", "a")
		require.Equal(t, oncelog.Stored, winner.Status)
		require.False(t, write("5", "a").Conflict)
		require.True(t, write("5", "b").Conflict)
		require.Equal(t, oncelog.Stored, write("6", "a").Status, "a repeated command isn't recognized")

		_, err := log.Erase(t.Context(), oncelog.Erasure{IDs: []uint64{winner.ID}})
		require.NoError(t, err)
		require.Equal(t, oncelog.Receipt{Key: winner.Key, Status: oncelog.Duplicate, ID: winner.ID, Erased: true}, write("5", "b"))
	})
}
