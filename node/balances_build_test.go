package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm"
	"github.com/oncelog/oncelog/raftfsm/meter"
)

func TestWhichDefinitionsMatchABalance(t *testing.T) {
	t.Parallel()
	b, _ := startBooks(t)
	b.book(usageEvent("early", "acme", 9, ""), grantEvent("top-up", 50, forever), usageEvent("erased", "acme", 1, ""))
	eraseAndPurge(t, b.Node, oncelog.Erasure{IDs: []uint64{3}})
	b.create("second", new(uint64(1)))
	require.Equal(t, "50", b.statement("second", "").Rows[0].ClosingCredit)
	status, err := b.meters.Meter(t.Context(), "second", oncelog.Linearizable)
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 1}, []uint64{status.CountsAfter, status.Erased})
	for i, c := range []struct {
		meter oncelog.Meter
		want  error
	}{
		{berlinWallet("second", nil), nil},
		{berlinWallet("second", new(uint64(1))), nil},
		{berlinWallet("wallet", new(uint64(0))), nil},
		{berlinWallet("second", new(uint64(0))), oncelog.ErrFixed},
		{berlinWallet("wallet", new(uint64(1))), oncelog.ErrFixed},
		{berlinWallet("third", nil), oncelog.ErrRefused},
		{berlinWallet("third", new(uint64(4))), oncelog.ErrInvalid},
		{oncelog.Meter{Name: "plain", Topics: []string{"usage"}, After: new(uint64(0))}, oncelog.ErrInvalid},
	} {
		_, created, err := b.meters.CreateMeter(t.Context(), c.meter)
		require.ErrorIs(t, err, c.want, "case %d", i)
		require.False(t, created)
	}
}

func TestASecondBalanceDoesNotBlockTheFirstOnesGrants(t *testing.T) {
	t.Parallel()
	b, _ := startBooks(t)
	b.book(grantEvent("march", 20, march))
	b.create("a-successor", new(uint64(1)))
	b.book(grantEvent("only the first balance has this allowance", -20, march))
	status, err := b.meters.Meter(t.Context(), "a-successor", oncelog.Linearizable)
	require.NoError(t, err)
	require.Len(t, status.Skipped, 1)
}

func TestABalanceIsNotBuiltFromAPartOfItsEvents(t *testing.T) {
	t.Parallel()
	b, _ := startBooks(t)
	b.book(grantEvent("removed", 20, march))
	b.book(grantEvent("top-up", 50, forever))
	removeEvents(t, b.Node, oncelog.RetentionRule{Topic: "grant", MaxEvents: 1})
	require.NoError(t, b.service().RemoveRetention(t.Context(), "grant")) // or the next grant could displace the top-up
	// A node that doesn't know of the removal yet proposes the balance.
	definition, err := meter.Define(new(berlinWallet("second", new(uint64(0)))))
	require.NoError(t, err)
	_, err = b.asCluster().Propose(t.Context(), raftfsm.NewCreateMeter(definition))
	require.NoError(t, err)
	_, _, creating := b.meters.CreateMeter(t.Context(), berlinWallet("second", new(uint64(0))))
	_, reading := b.local().MeterTotals(t.Context(), "second", oncelog.MeterQuery{}, oncelog.Linearizable)
	limited := usageEvent("1", "acme", 1, "")
	limited.Limits = oncelog.Limits{"second": "0"}
	_, publishing := b.Publish(t.Context(), limited)
	for _, err := range []error{creating, reading, publishing} {
		require.ErrorContains(t, err, "retention has removed events")
		require.NotErrorIs(t, err, oncelog.ErrNotReady, "clients would wait forever")
	}
	require.Empty(t, b.meters.Uncounted(), "retention doesn't wait for it")
	b.book(grantEvent("only the first balance has this allowance", -20, march))
	b.create("third", new(uint64(1)))
}
