//go:build long

package scenarios

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/cluster/internal/nodetest"
	"github.com/oncelog/oncelog/cluster/internal/releases"
	"github.com/oncelog/oncelog/cluster/internal/rig"
	"github.com/oncelog/oncelog/httpapi/client"
)

// A balance of 0.5.0 keeps its rule through a rolling upgrade, and its service keeps starting. Then the
// service moves to a rebuilt balance, and every event on the way has a limit.
func TestRollingUpgradeWithABalance(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := rig.Start(t, releases.BeforeStatements.Build(t), cluster.Options{})
	log, err := c.Client()
	require.NoError(t, err)
	defer log.Close()
	s := &walletService{t: t, cluster: c, log: log}
	s.book(history.Booking{Customer: "0", Amount: 99}) // the balance must never count this
	s.start(history.WalletMeter)
	next := history.WalletMeter
	next.Name, next.After = "wallet2", new(uint64(1))

	for i, n := range c.Nodes() {
		s.useAndRefund(fmt.Sprint(i), "wallet")
		require.NoError(t, c.Check(ctx), "both versions have the same state")
		require.NoError(t, n.Stop(ctx))
		rig.Spec(n).Binary = nodetest.Program(t)
		require.NoError(t, c.Start(ctx))
		require.Equal(t, *next.After, s.start(history.WalletMeter).CountsAfter)
		if i == 0 {
			mixed := oncelog.Meter{Name: "mixed", Topics: []string{"other"}, Sum: "amount", Grants: "other-grants"}
			require.False(t, s.start(mixed).Statements)
			problem := awaitNotReady(t, c, func(ctx context.Context) error {
				_, err := n.Client().CreateMeter(ctx, next)
				return err
			})
			require.Contains(t, problem.Detail, "an earlier version")
		}
	}
	requireSameVerdict(t, c, nodetest.Program(t), releases.BeforeStatements.Build(t))
	_, err = log.MeterStatement(ctx, "wallet", oncelog.StatementQuery{}, oncelog.Linearizable)
	require.ErrorContains(t, err, "oncelog meter create wallet2 --topic paid --sum amount --by customer --grants granted --after 1")

	require.True(t, s.start(next).Statements)
	s.useAndRefund("3", "wallet")
	_, err = log.AwaitMeter(ctx, next.Name, nil)
	require.NoError(t, err)
	s.useAndRefund("4", "wallet", "wallet2")
	require.Equal(t, []string{"10", "10", "10", "10", "10"}, s.credits("wallet"))
	require.NoError(t, log.RemoveMeter(ctx, "wallet"))
	next.After = nil
	s.start(next)
	s.useAndRefund("5", "wallet2")
	require.Equal(t, []string{"0", "0", "0", "0", "0", "0"}, s.credits("wallet2"))
	require.NoError(t, c.Check(ctx))
}

type walletService struct {
	t       *testing.T
	cluster *cluster.Cluster
	log     *client.Client
	sent    int
}

// start repeats a definition at the node that is upgraded first.
func (s *walletService) start(m oncelog.Meter) (status oncelog.MeterStatus) {
	require.NoError(s.t, s.cluster.Await(s.t.Context(), "the meter "+m.Name, func(ctx context.Context) (err error) {
		status, err = s.cluster.Nodes()[0].Client().CreateMeter(ctx, m)
		return err
	}))
	return status
}

func (s *walletService) book(b history.Booking, limits ...string) {
	s.sent++
	e := b.Event(fmt.Sprint(s.sent))
	e.Limits = oncelog.Limits{}
	for _, name := range limits {
		e.Limits[name] = "10"
	}
	_, err := s.log.Publish(s.t.Context(), e)
	require.NoError(s.t, err)
}

// useAndRefund refunds all usage under allowances that overlap. The old rule leaves a credit of 10.
func (s *walletService) useAndRefund(customer string, limits ...string) {
	for day, amount := range []int{20, 1, 20} {
		starts, expires := history.WalletDay(day).Format(time.RFC3339), history.WalletDay(day+2).Format(time.RFC3339)
		s.book(history.Booking{Customer: customer, Amount: amount, Starts: starts, Expires: expires})
	}
	for _, b := range []history.Booking{{Amount: 31, Day: 1}, {Amount: 10, Day: 2}, {Amount: -10, Day: 2}, {Amount: -31, Day: 1}} {
		b.Customer = customer
		s.book(b, limits...)
	}
}

func (s *walletService) credits(name string) (all []string) {
	totals, err := s.log.MeterTotals(s.t.Context(), name, oncelog.MeterQuery{}, oncelog.Linearizable)
	require.NoError(s.t, err)
	for _, row := range totals.Rows {
		all = append(all, row.Balance.Credit)
	}
	return all
}
