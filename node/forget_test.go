package node

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestAnyFieldSelectsRowsToForget(t *testing.T) {
	t.Parallel()
	c, ctx := testNode(t, "alone"), t.Context()
	n, log := startMetered(t, c)
	_, err := log.CreateMeter(ctx, oncelog.Meter{Name: "models", Topics: []string{"usage"}, By: []string{"model", "customer"}})
	require.NoError(t, err)
	models := []string{``, `"model":"",`, `"model":null,`}
	for i := range 40 { // more than one entry removes
		models = append(models, fmt.Sprintf(`"model":"m%d",`, i))
	}
	var events []oncelog.Event
	for _, customer := range []string{"acme", "bolt"} {
		for i, model := range models {
			e := usageEvent(customer+strconv.Itoa(i), customer, 1, "")
			e.Payload = fmt.Appendf(nil, `{%s"customer":%q}`, model, customer)
			events = append(events, e)
		}
	}
	_, err = log.PublishBatch(ctx, events)
	require.NoError(t, err)
	count := func(customer string) (rows int, events uint64) {
		totals, err := log.MeterTotals(ctx, "models", oncelog.MeterQuery{Where: []string{"customer=" + customer}}, oncelog.Linearizable)
		require.NoError(t, err)
		return len(totals.Rows), totals.Count
	}
	rows, _ := count("acme")
	require.GreaterOrEqual(t, rows, len(models)-1)

	request := oncelog.Forgetting{Meter: "models", Where: []string{"customer=acme"}, Reason: "ticket 4711"}
	for _, want := range []int{rows, 0} {
		done, err := log.Forget(ctx, request)
		require.NoError(t, err)
		require.Equal(t, uint64(want), done.Rows)
		all, err := log.Erasures(ctx)
		require.NoError(t, err)
		require.Equal(t, fmt.Sprintf("forgot %d rows of the meter models; ticket 4711", want), all.Recent[0].Reason)
	}
	left, _ := count("acme")
	require.Zero(t, left)
	_, others := count("bolt")
	require.Equal(t, uint64(len(models)), others)
	awaitPending(t, n)

	_, err = log.ForgetRows(ctx, "models", []string{"customer=acme", "customer=bolt"})
	require.ErrorContains(t, err, "exactly one value")
	request.Reason = strings.Repeat("é", 127)
	_, err = log.Forget(ctx, request)
	require.NoError(t, err, "the longest reason is cut off to make room")
	request.Reason += "é"
	_, err = log.Forget(ctx, request)
	require.ErrorIs(t, err, oncelog.ErrInvalid)
}

// A follower that was frozen resends what its clients have long since retried at another node.
func TestARetryOfARefusedEventIsPurgedToo(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c, ctx := testNode(t, "alone"), t.Context()
	c.purgePause = time.Hour
	n, _ := startMetered(t, c)
	refuse := func(id, customer string) (pending []string) {
		t.Helper()
		_, err := n.Publish(ctx, usageEvent(id, customer, 101, "100"))
		require.ErrorIs(t, err, oncelog.ErrOverLimit)
		all, err := n.service().Erasures(ctx)
		require.NoError(t, err)
		return all.Pending
	}
	refuse("old", password)
	require.Empty(t, refuse("old", password), "nothing was purged yet")
	require.True(t, hasPassword(t, c.DataDir))
	eraseAndPurge(t, n, oncelog.Erasure{Refused: true})
	require.False(t, hasPassword(t, c.DataDir))

	refuse("new", "bolt")
	require.Empty(t, refuse("new", "bolt"), "the Raft log still has the first attempt")
	require.Equal(t, []string{"alone"}, refuse("old", password))

	require.NoError(t, n.Close())
	require.True(t, hasPassword(t, c.DataDir))
	c.purgePause = time.Millisecond
	n = start(t, c)
	awaitReady(t, n)
	awaitPending(t, n)
	require.False(t, hasPassword(t, c.DataDir))
}

// The customer has a hold, but no row that would reveal its model.
func TestForgetFindsAHoldWithoutARow(t *testing.T) {
	t.Parallel()
	n, _ := startMetered(t, testNode(t, "alone"))
	c := caller{t, n}
	c.want("PUT /meters/models", `{"topics":["usage"],"by":["model","customer"]}`, 201)
	hold := func(id, customer string, status int) {
		t.Helper()
		c.want("POST /holds", usageJSON(id, `{"model":"m","customer":"`+customer+`"}`, `,"limits":{"models":1},"holder":"a"`), status)
	}
	hold("a1", "acme", 200)
	hold("b1", "bolt", 200)
	c.want("DELETE /meters/models/totals?where=customer=acme", "", 200, `"forgotten":0`)
	hold("a2", "acme", 200)
	hold("b2", "bolt", 402)
}
