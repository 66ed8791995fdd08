//go:build long

package scenarios

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
)

// A cluster uses everything that is new since 0.10.0, and goes back to that release, one node at a time. Only the test
// clock and lost replies are left out, because they need a temporary cluster.
func TestGoingBackAfterRefunds(t *testing.T) {
	t.Parallel()
	this, earlier, place, ctx := nodetest.Program(t), releases.BeforeRefunds.Build(t), t.TempDir(), t.Context()
	c := startBackedUp(t, this, t.TempDir(), place, 3)
	log := c.Nodes()[2].Client() // this node goes back last
	_, err := log.CreateMeter(ctx, oncelog.Meter{
		Name: "wallet", Topics: []string{"usage", "refund"}, Sum: "usd", By: []string{"customer"}, Grants: "grant",
	})
	require.NoError(t, err)
	_, err = log.Consumer(ctx, "mailer", oncelog.ConsumerSettings{Topics: []string{"refund"}})
	require.NoError(t, err)
	_, err = log.PublishBatch(ctx, []oncelog.Event{
		acmesEvent("grant", "plan", `"usd":20,"starts":"2020-01-01T00:00:00Z","expires":"2100-01-01T00:00:00Z"`),
		acmesEvent("usage", "kept", `"usd":3`),
	})
	require.NoError(t, err)

	// From the second round on, nodes of both versions apply what the new features write.
	var refunds []oncelog.RefundReceipt
	for _, n := range c.Nodes() {
		refunds = append(refunds, chargeAndRefund(t, log, n.Name()))
		require.Equal(t, "3", acmesBalance(t, log, oncelog.MeterQuery{Usage: true}).Allowances[0].Usage.Total)
		require.NoError(t, c.Check(ctx), "the digests before %s goes back", n)
		require.NoError(t, n.Stop(ctx))
		rig.Spec(n).Binary = earlier
		require.NoError(t, c.Start(ctx))
	}

	require.Equal(t, "17", acmesBalance(t, log, oncelog.MeterQuery{}).Amount)
	for _, refund := range refunds {
		retry, err := log.Publish(ctx, acmesEvent(refund.Topic, refund.EventID, `"usd":-5`))
		require.NoError(t, err)
		require.Equal(t, oncelog.Duplicate, retry.Status)
		require.Equal(t, refund.ID, retry.ID)
	}
	require.NoError(t, c.Check(ctx))
	requireSameVerdict(t, c, this, earlier)
	requireSameRestore(t, c, place, this, earlier)
}

// chargeAndRefund settles a hold, which is an urgent request. It then refunds that charge, and lets a worker that waits for
// its consumer process the refund.
func chargeAndRefund(t *testing.T, log *client.Client, id string) oncelog.RefundReceipt {
	t.Helper()
	ctx, charge := t.Context(), acmesEvent("usage", id, `"usd":5`)
	_, err := log.Hold(ctx, oncelog.NewHold(charge, oncelog.Limits{"wallet": "0"}))
	require.NoError(t, err)
	_, err = log.Publish(ctx, charge)
	require.NoError(t, err)
	refund, err := log.Refund(ctx, oncelog.Refund{Key: charge.Key()})
	require.NoError(t, err)
	require.Equal(t, map[string]string{"wallet": "5"}, refund.Amounts)

	worker, err := log.AwaitConsumer(ctx, "mailer", func(err error) { t.Log(err) })
	require.NoError(t, err)
	for claim, err := range worker.Claims(ctx, 1) {
		require.NoError(t, err)
		claim.Done()
		if claim.Events[0].ID == refund.ID {
			break
		}
	}
	return refund
}

func acmesEvent(topic, id, members string) oncelog.Event {
	e := rig.Event(topic, id)
	e.Timestamp = time.Now()
	e.Payload = []byte(`{"customer":"acme",` + members + `}`)
	return e
}

func acmesBalance(t *testing.T, log *client.Client, q oncelog.MeterQuery) *oncelog.Balance {
	t.Helper()
	q.Where = []string{"customer=acme"}
	totals, err := log.MeterTotals(t.Context(), "wallet", q, oncelog.Linearizable)
	require.NoError(t, err)
	require.Len(t, totals.Rows, 1)
	return totals.Rows[0].Balance
}

// requireSameRestore stops a cluster, and checks that two programs restore the same state from its backups.
func requireSameRestore(t *testing.T, c *cluster.Cluster, place, this, earlier string) {
	t.Helper()
	publishAndCopy(t, c, "last")
	for _, n := range c.Nodes() {
		require.NoError(t, n.Kill())
	}
	restored := restoreWith(t, this, place, t.TempDir())
	require.NotEmpty(t, restored.Digest)
	require.Equal(t, restored.Digest, restoreWith(t, earlier, place, t.TempDir()).Digest)
}
