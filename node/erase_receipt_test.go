package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

func TestADuplicateOfAnErasedEventSaysSo(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes, ctx := startCluster(t), t.Context()
		leader, followers := leaderOf(t, nodes)
		c := caller{t, leader.Node}
		c.want("PUT /meters/tokens", `{"topics":["usage","refund"],"sum":"tokens"}`, 201)
		awaitMeter(t, leader.Node, "tokens")
		c.want("POST /publish", usageJSON("gone", `{"tokens":1}`, ""), 200, `"id":1`)
		c.want("POST /publish", usageJSON("kept", `{"tokens":1}`, ""), 200, `"id":2`)
		c.want("POST /refunds", `{"topic":"usage","event_id":"gone"}`, 200, `"id":3`)
		c.want("POST /refunds", `{"topic":"usage","event_id":"kept"}`, 200, `"id":4`)
		// Receipts must reveal neither the original's erasure through its refund, nor the other way around.
		_, err := leader.service().Erase(ctx, oncelog.Erasure{IDs: []uint64{1, 4}}, "admin")
		require.NoError(t, err)

		for _, n := range []*restartable{followers[0], leader} {
			requireErasedReceipts(t, n.Node)
		}
		eraseAndPurge(t, leader.Node, oncelog.Erasure{IDs: []uint64{1, 4}}) // or the retries would delay the purge
		for _, n := range []*restartable{followers[1], leader} {
			requireErasedReceipts(t, n.Node)
		}
	})
}

// requireErasedReceipts repeats the events of TestADuplicateOfAnErasedEventSaysSo in every way.
func requireErasedReceipts(t *testing.T, n *Node) {
	t.Helper()
	c, ctx := caller{t, n}, t.Context()
	const erased, plain = `"event_id":"gone","id":1,"conflict":false,"erased":true`, `"event_id":"kept","id":2,"conflict":false}`
	gone, kept := usageJSON("gone", `{"tokens":7}`, ""), usageJSON("kept", `{"tokens":1}`, "")
	c.want("POST /publish", gone, 200, erased)
	c.want("POST /publish", usageJSON("gone", `{"tokens":1}`, `,"limits":{"tokens":9}`), 200, erased+`,"totals":{"tokens":"0"}`)
	c.want("POST /publish/batch", "["+gone+","+kept+"]", 200, erased, plain)
	c.want("POST /publish/batch\nContent-Type: application/x-ndjson", gone+"\n"+kept+"\n", 200, erased, plain)
	c.want("POST /holds/batch", "["+holdJSON("gone", 1, "a")+","+holdJSON("kept", 1, "a")+"]", 200, `"id":1,"erased":true`, `"id":2}`)

	log, err := n.Client()
	require.NoError(t, err)
	defer log.Close()
	for id, isErased := range map[string]bool{"gone": true, "kept": false} {
		e := eventWith(id, `{"tokens":1}`)
		e.Topic = "usage"
		direct, err := n.Publish(ctx, e)
		require.NoError(t, err)
		require.Equal(t, oncelog.Receipt{Key: e.Key(), Status: oncelog.Duplicate, ID: direct.ID, Erased: isErased}, direct)
		require.NoError(t, direct.Err())
		receipt, err := log.Publish(ctx, e)
		require.NoError(t, err)
		require.Equal(t, direct, receipt)
		receipts, err := log.PublishBatch(ctx, []oncelog.Event{e, e})
		require.NoError(t, err)
		require.Equal(t, []oncelog.Receipt{direct, direct}, receipts)

		_, err = log.Hold(ctx, oncelog.NewHold(e, oncelog.Limits{"tokens": "9"}))
		var stored *oncelog.AlreadyStoredError
		require.ErrorAs(t, err, &stored)
		require.Equal(t, isErased, stored.Erased)

		refund, err := log.Refund(ctx, oncelog.Refund{Key: e.Key()})
		require.NoError(t, err)
		require.Equal(t, oncelog.Duplicate, refund.Status)
		require.Equal(t, !isErased, refund.Erased)
	}
}
