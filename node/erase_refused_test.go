package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/internal/testkit/testenv"
)

// pendingAfterRefusal publishes an event above its limit, and returns the nodes that are pending then.
func pendingAfterRefusal(t *testing.T, n *Node, id, customer string) []string {
	t.Helper()
	_, err := n.Publish(t.Context(), usageEvent(id, customer, 101, "100"))
	require.ErrorIs(t, err, oncelog.ErrOverLimit)
	all, err := n.service().Erasures(t.Context())
	require.NoError(t, err)
	return all.Pending
}

func TestOnlyACustomersOwnRetriesKeepTheirErasurePending(t *testing.T) {
	t.Parallel()
	c, ctx := testNode(t, "alone"), t.Context()
	c.purgePause = time.Hour
	n, log := startMetered(t, c)
	// Nobody has a row in this meter, and the customer isn't its first field.
	_, err := log.CreateMeter(ctx, oncelog.Meter{Name: "models", Topics: []string{"chat"}, By: []string{"model", "customer"}})
	require.NoError(t, err)
	stored, err := n.Publish(ctx, usageEvent("stored", "acme", 1, "100"))
	require.NoError(t, err)
	eraseAndPurge(t, n, oncelog.Erasure{Refused: true}) // it doesn't cover what is refused later
	pendingAfterRefusal(t, n, "a", "acme")
	pendingAfterRefusal(t, n, "b", "beta")

	eraseAndPurge(t, n, oncelog.Erasure{IDs: []uint64{stored.ID}})
	_, err = log.ForgetRows(ctx, "models", []string{"customer=acme"})
	require.NoError(t, err)
	awaitPending(t, n)
	require.Empty(t, pendingAfterRefusal(t, n, "b", "beta"), "beta wasn't erased")
	pendingAfterRefusal(t, n, "later", "acme")

	require.NoError(t, log.RemoveMeter(ctx, "models"))
	require.NoError(t, n.Close())
	n = start(t, c)
	awaitReady(t, n)
	awaitPending(t, n)
	require.Empty(t, pendingAfterRefusal(t, n, "b", "beta"), "after a restart")
	require.Empty(t, pendingAfterRefusal(t, n, "later", "acme"), "this event came after the erasure")
	require.Equal(t, []string{"alone"}, pendingAfterRefusal(t, n, "a", "acme"))
}

func TestPurgesOfRetriesTakeNoPlaceAmongTheErasures(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		nodes, ctx := startCluster(t, func(c *Config) {
			if c.purgePause = time.Hour; c.Name == "n2" { // the others must follow this node
				c.purgePause = time.Millisecond
			}
		}), t.Context()
		n := nodes[0].Node
		handOver(t, n, "n1")
		log, err := client.New([]string{"http://" + n.Addr()}, client.WithDialer(dialerOf(n)))
		require.NoError(t, err)
		defer log.Close()
		_, err = log.CreateMeter(ctx, tokensMeter)
		require.NoError(t, err)
		pendingAfterRefusal(t, n, "a", password)
		_, err = log.ForgetRows(ctx, "tokens", []string{"customer=" + password})
		require.NoError(t, err)
		awaitPending(t, n)

		pendingAfterRefusal(t, n, "a", password)
		awaitPending(t, n)
		for _, member := range nodes {
			require.False(t, hasPassword(t, member.Node.config.DataDir))
		}
		all, err := n.service().Erasures(ctx)
		require.NoError(t, err)
		require.Len(t, all.Recent, 1)
	})
}
