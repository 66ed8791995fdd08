package nemesis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cluster"
	"github.com/oncelog/oncelog/cluster/internal/history"
	"github.com/oncelog/oncelog/internal/sleep"
)

// change revises and protects the balance again and again until ctx ends, and tries to remove it. Each booking fits all
// revisions since it was made, so the other clients must not notice. The pauses grow, so that the revisions last an hour.
func (w *wallets) change(ctx context.Context) {
	p, m := w.payer(payers+1), history.RevisedWallet
	for n := 1; n < oncelog.MaxMeterRevisions && sleep.For(ctx, max(300*time.Millisecond, p.elapsed()/12)); n++ {
		request, cancel := context.WithTimeout(ctx, meterTimeout)
		switch _, err := p.node().Client().ChangeMeter(request, m.Name, nthChange(n)); {
		case err == nil:
			w.isRevised.Store(true)
			if err := p.node().Client().RemoveMeter(request, m.Name); err == nil {
				w.fault(errors.New("a protected balance was removed"))
			}
		case errors.Is(err, oncelog.ErrInvalid):
			w.fault(fmt.Errorf("a change of the balance: %w", err))
		case errors.Is(err, oncelog.ErrNotReady):
			w.earlyChanges++
		}
		cancel()
	}
}

// nthChange returns a change of the balance. Each revision has its fields in other slots.
func nthChange(n int) oncelog.MeterChange {
	m := history.RevisedWallet
	return oncelog.MeterChange{
		Topics: m.Topics, Where: []string{fmt.Sprint("!absent", n), "day>=0", "customer"}[:1+n%3],
		Aliases: slices.Insert(slices.Clone(m.Aliases), n%2, "amount=price"), Protected: new(true),
	}
}

// finishChange makes one change if faults have hit all attempts, which can happen in a short run.
func (w *wallets) finishChange(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	if w.isRevised.Load() {
		return
	}
	require.NoError(t, c.Await(t.Context(), "a change of the balance", func(ctx context.Context) error {
		_, err := c.Alive()[0].Client().ChangeMeter(ctx, history.RevisedWallet.Name, nthChange(1))
		return err
	}))
}

// requireRevised checks that the balance has changed, and that some histories lead to their rows.
func (w *wallets) requireRevised(t *testing.T, c *cluster.Cluster, customers map[string]history.Booking) {
	t.Helper()
	var m oncelog.MeterStatus
	require.NoError(t, c.Await(t.Context(), "the histories of the balance", func(ctx context.Context) (err error) {
		log := c.Alive()[0].Client()
		for _, customer := range slices.Collect(maps.Keys(customers))[:min(10, len(customers))] {
			q := oncelog.HistoryQuery{Where: []string{"customer=" + customer}}
			if _, err := log.MeterHistory(ctx, history.WalletMeter.Name, q, oncelog.Linearizable); err != nil {
				return err
			}
		}
		m, err = log.Meter(ctx, history.WalletMeter.Name, oncelog.Linearizable)
		return err
	}))
	require.True(t, m.Protected && len(m.Revisions) > 1, "the balance has changed")
}
